package registry

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/router/schema"
)

// ErrEncryption matches the error for a subject whose values must be encrypted, which walrelay cannot do. It is a
// schema.ErrUnavailable and no verdict on the schema, because a dead letter would have the values in clear too.
var ErrEncryption = fmt.Errorf("%w", schema.ErrUnavailable)

// contract is what Confluent's API returns for a version or for settings, as far as it concerns encryption. Package sr
// lacks the encoding rules.
type contract struct {
	Schema, Subject                             string
	Version                                     int
	RuleSet, DefaultRuleSet, OverrideRuleSet    struct{ DomainRules, EncodingRules []rule }
	Metadata, DefaultMetadata, OverrideMetadata struct {
		Tags map[string][]string // by the path of fields, such as **.ssn
	}
}

type rule struct {
	Name, Type string
	Tags       []string // none means all fields
	Disabled   bool
}

// checkEncryption returns ErrEncryption if a rule demands that a field of v be encrypted. A new version inherits rules
// and tags from the latest one and from the settings. The global settings always count, because the compatibility that
// add sets may shadow them.
func (cl confluent) checkEncryption(ctx context.Context, subject string, v schema.Version) error {
	name := url.PathEscape(subject)
	paths := []string{"/config", "/config/" + name, "/subjects/" + name + "/versions/latest"}
	if v.ID != 0 {
		paths = append(paths, fmt.Sprintf("/schemas/ids/%d", v.ID))
	}
	contracts := make([]contract, len(paths))
	for i, path := range paths {
		// Reading the settings is a right of its own. Without it, a version shows their rules once it is registered.
		err := cl.Do(ctx, http.MethodGet, path, nil, &contracts[i])
		denied := responseOf(err).StatusCode == http.StatusForbidden && strings.HasPrefix(path, "/config")
		if unlessMissing(err) != nil && !lacksRoute(err) && !denied {
			return err
		}
	}
	latest := &contracts[2]
	if own, err := cl.isOwn(ctx, subject, latest.Subject, latest.Version); err != nil {
		return err
	} else if !own {
		*latest = contract{}
	}
	for _, c := range contracts {
		for _, r := range c.encryptionRules() {
			if len(r.Tags) == 0 || slices.ContainsFunc(contracts, func(c contract) bool { return c.tags(v, r.Tags) }) {
				return fmt.Errorf("%w: its rule %q demands encryption in subject %s, and walrelay does not encrypt; "+
					"exclude the tagged columns under source.columns, or disable the rule", ErrEncryption, r.Name, subject)
			}
		}
	}
	return nil
}

// encryptionRules returns the enabled rules of the types ENCRYPT and ENCRYPT_PAYLOAD.
func (c contract) encryptionRules() []rule {
	all := slices.Concat(c.RuleSet.DomainRules, c.DefaultRuleSet.DomainRules, c.OverrideRuleSet.DomainRules,
		c.RuleSet.EncodingRules, c.DefaultRuleSet.EncodingRules, c.OverrideRuleSet.EncodingRules)
	return slices.DeleteFunc(all, func(r rule) bool {
		return r.Disabled || !strings.HasPrefix(strings.ToUpper(r.Type), "ENCRYPT")
	})
}

// tags reports whether c may give a field of v one of these tags. In doubt it does: of a path only the field's name is
// compared, and a tag in the text of a schema counts for all fields.
func (c contract) tags(v schema.Version, tags []string) bool {
	hasInlineTags := strings.Contains(c.Schema, "confluent:tags") || strings.Contains(c.Schema, "confluent.field_meta")
	for _, tag := range tags {
		if hasInlineTags && strings.Contains(c.Schema, `"`+tag+`"`) {
			return true
		}
		for _, byPath := range []map[string][]string{c.Metadata.Tags, c.DefaultMetadata.Tags, c.OverrideMetadata.Tags} {
			for path, given := range byPath {
				if slices.Contains(given, tag) && mayHaveField(v, path[strings.LastIndex(path, ".")+1:]) {
					return true
				}
			}
		}
	}
	return false
}

// mayHaveField looks for a name as Avro, JSON Schema and Protobuf write it.
func mayHaveField(v schema.Version, name string) bool {
	isPattern := strings.ContainsAny(name, "*?")
	return isPattern || strings.Contains(v.Text, `"`+name+`"`) || strings.Contains(v.Text, " "+name+" =")
}

// checkEncryption is that of confluent. Glue has no rules.
func checkEncryption(ctx context.Context, cl api, subject string, v schema.Version) error {
	if cl, ok := cl.(confluent); ok {
		return cl.checkEncryption(ctx, subject, v)
	}
	return nil
}

package registry

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/router/schema"
)

// ReadOnly is a router.Registry for a command that must change nothing. It only finds the versions that exist.
type ReadOnly struct{ *Client }

// Register returns the version for a codec, or an error if the subject lacks it.
func (r ReadOnly) Register(subject string, codec *schema.Codec) (v schema.Version, err error) {
	err = r.call("look up subject "+subject, func(cl api) (err error) {
		v, err = r.find(context.Background(), cl, subject, codec)
		return err
	})
	if err == nil && v.ID == 0 {
		err = fmt.Errorf("subject %s does not have the schema: %w", subject, schema.ErrUnavailable)
	}
	return v, err
}

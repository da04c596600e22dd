package secretname

import (
	"strings"
	"testing"
)

func TestASecretIsKnownByItsNameAndType(t *testing.T) {
	for _, c := range []struct {
		category, columns string
		want              bool
	}{
		{"S", "password,password_hash,encrypted_password,passwordHash,access_token,api_key,apiKey,otp_secret,ssn", true},
		{"S", "email_change_token_new,auth_code,card_number,secrets,hmac_key,api key,API-Key,refresh_tokens", true},
		{"S", "password_algorithm,token_type,tokens_used,input_tokens,key,cache_key,secretary,basalt,passenger", false},
		{"N", "pin,card_number", true},
		{"N", "cost_per_token,max_api_keys", false},
		{"B", "has_password", false},
	} {
		for column := range strings.SplitSeq(c.columns, ",") {
			if MatchesType(column, c.category) != c.want {
				t.Errorf("%s of category %s: want %t", column, c.category, c.want)
			}
		}
	}
}

func TestAKeyOrValueIsASecretInATableOfTokens(t *testing.T) {
	for names, want := range map[string]bool{
		"api_keys.value api_keys.key oauth_tokens.value authtoken_token.key ApiKey.hashedKey secrets.value": true,
		"sessions.jwt users.refreshJwt": true,
		"sessions.jwt_issuer":           false,
		"settings.key settings.value api_keys.name api_keys.key_prefix token_usage.value idempotency_keys.key": false,
	} {
		for name := range strings.FieldsSeq(names) {
			table, column, _ := strings.Cut(name, ".")
			if MatchesInTable(table, column, "S") != want || MatchesInTable(table, column, "N") {
				t.Errorf("%s: want %t as text, and false as a number", name, want)
			}
		}
	}
}

package naming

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
		{"S", "email_change_token_new,auth_code,card_number,secrets,hmac_key,api key,API-Key,api__key,refresh_tokens", true},
		{"S", "password_algorithm,token_type,tokens_used,input_tokens,key,cache_key,secretary,basalt,passenger", false},
		{"N", "pin,card_number", true},
		{"N", "cost_per_token,max_api_keys", false},
		{"B", "has_password", false},
	} {
		for column := range strings.SplitSeq(c.columns, ",") {
			if LooksSecret("users", column, c.category) != c.want {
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
			if IsSecretInTable(table, column, "S") != want || IsSecretInTable(table, column, "N") {
				t.Errorf("%s: want %t as text, and false as a number", name, want)
			}
		}
	}
}

func TestLoginsAndCopiesOfRowsAreSecrets(t *testing.T) {
	for _, c := range []struct {
		category, columns string
		want              bool
	}{
		{"S", "sessions.id session.sid sessions.payload SPRING_SESSION.SESSION_ID django_session.session_data", true},
		{"S", "offline_user_session.user_session_id UserSessions.Data", true},
		{"S", "verification.identifier verifications.value two_factor_backup_codes.code_hash oauth_codes.code", true},
		{"S", "credential.secret_data user_credentials.credentialData DataProtectionKeys.Xml", true},
		{"U", "audit_log.changed versions.object_changes audits.audited_changes auditlog_logentry.changes", true},
		{"U", "logged_actions.row_data record_version.old_record order_histories.before AuditLogs.OldValues", true},
		{"A", "logged_actions.changed_fields post_revisions.modifications ChangeLog.diff", true},
		{CategoryUUID, "verification.value users.api_key", true},
		{CategoryUUID, "sessions.id session.session_id", false},
		{"N", "sessions.id price_history.old_value", false},
		{"E", "status_history.new_value", false},
		{"S", "payment_session.id payment_session.data sessions.title visits.session_id tokens.symbol", false},
		{"S", "credentials.public_key credentials.metadata country_codes.code id_verifications.value", false},
		{"U", "conversions.record auditors.changes orders.old_value audit_log.table_name", false},
	} {
		for name := range strings.FieldsSeq(c.columns) {
			table, column, _ := strings.Cut(name, ".")
			if LooksSecret(table, column, c.category) != c.want || c.want && !MayBeSecret(column) {
				t.Errorf("%s of category %s: want %t", name, c.category, c.want)
			}
		}
	}
}

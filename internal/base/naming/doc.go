// Package template parses the templates for topic names and record keys. Configuration checks and routing both use it,
// so they agree on the syntax.
//
// A template is literal text with fields in braces. A field's functions apply from left to right:
//
//	{prefix}.{schema}.{table}
//	{tenant|default:none}.{event_type|lower|replace:.v2:}
//
// A backslash escapes the characters { } | : and \. The caller decides which fields exist.
package naming

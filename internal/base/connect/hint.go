package connect

import (
	"crypto/x509"
	"errors"
	"fmt"
)

// Hint appends what to check to the error of a connection. A command that ends with err shows that as the fix. The
// status shows the remedy of its code, which is for a connector that has worked before.
func Hint(err error, hint string) error { return &hinted{err, hint} }

type hinted struct {
	cause error
	hint  string
}

func (e *hinted) Unwrap() error { return e.cause }

func (e *hinted) Error() string { return e.cause.Error() + "; " + e.hint }

// HintOf returns the hint in err, or "".
func HintOf(err error) string {
	if e, ok := errors.AsType[*hinted](err); ok {
		return e.hint
	}
	return ""
}

// WrongNameRemedy returns the next step if err is about a certificate for another host, and otherwise "". The TLS
// settings of the connection are under key.
func WrongNameRemedy(err error, key string) string {
	if _, ok := errors.AsType[x509.HostnameError](err); !ok {
		return ""
	}
	return fmt.Sprintf("use a host name that the certificate lists; or, to accept every certificate of the authority "+
		"in %[1]s.ca, set %[1]s.verify: ca", key)
}

package connect

import (
	"crypto/x509"
	"errors"
	"fmt"
)

// WrongNameRemedy returns the next step if err is about a certificate for another host, and otherwise "". The TLS
// settings of the connection are under key.
func WrongNameRemedy(err error, key string) string {
	if _, ok := errors.AsType[x509.HostnameError](err); !ok {
		return ""
	}
	return fmt.Sprintf("use a host name that the certificate lists; or, to accept every certificate of the authority "+
		"in %[1]s.ca, set %[1]s.verify: ca", key)
}

package postgres

import (
	"errors"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// RewriteDSN adds what the driver must know while it parses dsn, because it sets up TLS then: a host if there is only
// hostaddr, and the sslmode that requiressl stands for. An invalid dsn is returned as it is.
func RewriteDSN(dsn string) string {
	c, err := pgconn.ParseConfig(dsn)
	if err != nil {
		return dsn
	}
	// Without a host, the driver chooses a Unix socket.
	if addresses, err := parseAddresses(c.RuntimeParams["hostaddr"]); err == nil && onlySockets(c) {
		dsn = withOption(dsn, "host", strings.Join(addresses, ","))
		if c, err = pgconn.ParseConfig(dsn); err != nil {
			return dsn
		}
	}
	plain := func(a *pgconn.FallbackConfig) bool { return a.TLSConfig == nil && !isSocket(a) }
	if strings.HasPrefix(c.RuntimeParams["requiressl"], "1") && slices.ContainsFunc(attempts(c), plain) {
		return withOption(dsn, "sslmode", "require")
	}
	return dsn
}

func onlySockets(c *pgconn.Config) bool { return len(slices.DeleteFunc(attempts(c), isSocket)) == 0 }

// withOption overrides an option of dsn.
func withOption(dsn, name, value string) string {
	if !strings.HasPrefix(dsn, "postgres://") && !strings.HasPrefix(dsn, "postgresql://") {
		if endsWithoutValue(dsn) {
			dsn += "''"
		}
		return dsn + " " + name + "='" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(value) + "'"
	}
	separator := "?"
	if dsn = strings.TrimRight(dsn, "?&"); strings.Contains(dsn, "?") {
		separator = "&"
	}
	return dsn + separator + name + "=" + url.QueryEscape(value)
}

// endsWithoutValue distinguishes "password=", which would take the next option as its value, from "password=YQ==".
func endsWithoutValue(dsn string) bool {
	c, err := pgconn.ParseConfig(dsn + " next=1")
	return err != nil || c.RuntimeParams["next"] == ""
}

func parseAddresses(hostaddr string) ([]string, error) {
	list := strings.Split(hostaddr, ",")
	for _, address := range list {
		if _, err := netip.ParseAddr(address); err != nil {
			return nil, errHostaddr
		}
	}
	return list, nil
}

var errHostaddr = errors.New("hostaddr must have one IP address for each host, and none of those may be a Unix " +
	"socket; correct or remove it")

// UseAddresses replaces the hosts of c with those of hostaddr. Certificates are still checked for the names.
func UseAddresses(c *pgconn.Config) error {
	hostaddr := take(c, "hostaddr")
	if hostaddr == "" {
		return nil
	}
	addresses, err := parseAddresses(hostaddr)
	if err != nil {
		return err
	}
	all, perHost := attempts(c), 1
	if 2*len(tlsConfigs(c)) == len(all) { // sslmode is allow or prefer
		perHost = 2
	}
	if len(all) != perHost*len(addresses) || slices.ContainsFunc(all, isSocket) {
		return errHostaddr
	}
	for i, a := range all {
		a.Host = addresses[i/perHost]
	}
	c.Host = all[0].Host
	return nil
}

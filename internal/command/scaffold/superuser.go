package scaffold

import (
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/replication"
)

// SuperuserURL returns the address of the connector's database for the usual superuser, without a password.
func SuperuserURL(conn *replication.Conn) string {
	server := conn.Config()
	u, port := url.URL{Scheme: "postgres", User: url.User("postgres")}, strconv.Itoa(int(server.Port))
	u.Path = "/" + server.Database
	if server.Database == "" {
		u.Path += server.User
	}
	if strings.HasPrefix(server.Host, "/") { // the directory of a socket
		u.RawQuery = strings.ReplaceAll(url.Values{"host": {server.Host}, "port": {port}}.Encode(), "+", "%20")
	} else {
		u.Host = net.JoinHostPort(server.Host, port)
	}
	return u.String()
}

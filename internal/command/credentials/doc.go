// Package credentials supplies the passwords, tokens and certificates for each new connection to PostgreSQL and
// Kafka. They come from files, commands, an OAuth server or a cloud provider, and may change at any time.
//
// The providers' libraries are large, so only cmd/walrelay imports this package. Other packages get callbacks.
package credentials

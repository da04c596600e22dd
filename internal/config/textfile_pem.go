package config

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// ReadCertPool reads a PEM file of certificates, or the files *.crt and *.pem of a directory.
func ReadCertPool(path string) (*x509.CertPool, error) {
	read, remedy := readPEM, "use a file that does"
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		read, remedy = readPEMDir, "only its files *.crt and *.pem are read"
	}
	text, err := read(path)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s contains no PEM certificate; %s", path, remedy)
	}
	return pool, nil
}

func readPEMDir(dir string) (bundle []byte, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if ext := strings.ToLower(filepath.Ext(e.Name())); e.IsDir() || ext != ".crt" && ext != ".pem" {
			continue
		}
		// When a key leaves a mounted Secret, Kubernetes removes the file before the link to it.
		text, err := readPEM(filepath.Join(dir, e.Name()))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		bundle = append(append(bundle, text...), '\n')
	}
	return bundle, nil
}

// ReadKeyPair reads a certificate and its key from PEM files.
func ReadKeyPair(certPath, keyPath string) (tls.Certificate, error) {
	cert, err := readPEM(certPath)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := readPEM(keyPath)
	if err != nil {
		return tls.Certificate{}, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil && (bytes.Contains(key, []byte("BEGIN ENCRYPTED ")) || bytes.Contains(key, []byte("4,ENCRYPTED"))) {
		err = fmt.Errorf("the key in %s is encrypted; decrypt it with openssl pkey -in FILE -out NEW", keyPath)
	}
	return pair, err
}

// readPEM also removes the byte order marks inside a bundle. The parser would silently skip the block after one. It
// also needs line feeds.
func readPEM(path string) ([]byte, error) {
	data, err := ReadRawFile(path, LargeFile) // the text between the blocks may have any encoding
	return []byte(strings.NewReplacer("\uFEFF", "", "\r\n", "\n", "\r", "\n").Replace(string(DecodeText(data)))), err
}

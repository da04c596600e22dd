package checkpoint

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"
)

// KeyRequest is the key prefix of request records. The request's ID follows.
const KeyRequest = "request/"

// RequestKey returns the key of the record of the request id.
func RequestKey(id string) string {
	if strings.HasPrefix(id, keyControl) {
		return id
	}
	return KeyRequest + id
}

// RequestID returns the ID in a record's key; ok is false if the record is not a request.
func RequestID(key []byte) (id string, ok bool) {
	id, ok = strings.CutPrefix(string(key), KeyRequest)
	return id, ok || strings.HasPrefix(id, keyControl)
}

// NewRequestID returns a new ID. IDs sort by time, to the millisecond, and end with 30 random bits.
func NewRequestID(now time.Time) string {
	return now.UTC().Format("20060102-150405.000-") + strings.ToLower(rand.Text()[:6])
}

// EncodeRequest appends the value of the request's record to dst; its ID is in the key.
func EncodeRequest(dst []byte, r *Request) []byte {
	record := versioned[Request]{Version: requestVersion, Fields: *r}
	record.Fields.ID = ""
	return encode(dst, &record, encodeTextOptions)
}

// DecodeRequest reads what EncodeRequest wrote for the request id. A record of a newer
// major version is a *VersionError.
func DecodeRequest(id string, data []byte) (Request, error) {
	var r Request
	kind := RequestKey(id)
	if err := decode(kind, data, &r, decodeTextOptions); err != nil {
		return Request{}, err
	}
	r.ID = id
	upgradeRequest(&r)
	if err := r.Check(); err != nil {
		return Request{}, damaged(kind, err)
	}
	return r, nil
}

// Check returns an error unless r has an ID, and an action or at least one table.
func (r *Request) Check() error {
	if r.ID == "" {
		return errors.New("request has no ID")
	}
	if len(r.Tables) == 0 && r.Action == "" {
		return fmt.Errorf("request %s names no table", r.ID)
	}
	return nil
}

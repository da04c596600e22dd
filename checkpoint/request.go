package checkpoint

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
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
	return append(appendRequest(beginRecord(dst, requestVersion), r), '}')
}

// appendRequest appends the fields of r, except its ID, to an open object.
func appendRequest(dst []byte, r *Request) []byte {
	dst = field(dst, "tables", r.Tables, appendKey)
	dst = optional(dst, "action", string(r.Action), appendString)
	dst = optional(dst, "where", r.Where, appendText)
	dst = optional(dst, "replace", r.Replace, strconv.AppendBool)
	dst = optionalList(dst, "parts", r.Parts, appendNumber)
	return optionalTime(dst, "at_us", r.At)
}

type requestRecord struct {
	ID      *jsonText `json:"id"` // only within a table's progress
	Tables  jsonKey   `json:"tables"`
	Action  Action    `json:"action"`
	Where   jsonText  `json:"where"`
	Replace bool      `json:"replace"`
	Parts   []uint32  `json:"parts"`
	AtUS    *int64    `json:"at_us"`
}

// DecodeRequest reads what EncodeRequest wrote for the request id. A record of a newer
// major version is a *VersionError.
func DecodeRequest(id string, data []byte) (Request, error) {
	var r requestRecord
	kind := RequestKey(id)
	if err := decode(kind, data, &r); err != nil {
		return Request{}, err
	}
	req, err := r.request(id)
	if err != nil {
		return Request{}, damaged(kind, err)
	}
	return *req, nil
}

func (r *requestRecord) request(id string) (*Request, error) {
	req := &Request{ID: id, Tables: r.Tables.key(), Where: string(r.Where), Replace: r.Replace, At: timeOf(r.AtUS)}
	req.Action, req.Parts = r.Action, r.Parts
	upgradeRequest(req)
	return req, req.Check()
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

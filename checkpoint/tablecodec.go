package checkpoint

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"
	"unicode/utf8"
)

// appendTable appends the progress of a table in the form of tableRecord, or null for a removed one. In a state
// record, Again holds all keys. In a position record, Again and AgainRead hold the added and the removed keys.
func appendTable(dst []byte, p *TableDelta) []byte {
	if p == nil {
		return append(dst, "null"...)
	}
	dst = append(dst, '{')
	dst = field(dst, "table", p.Table, appendText)
	dst = field(dst, "state", string(p.State), appendString)
	dst = optionalKey(dst, "key", p.Key)
	dst = optional(dst, "key_order", p.KeyOrder, appendText)
	dst = optionalList(dst, "ranges", p.Ranges, appendRange)
	dst = optional(dst, "newest", p.Newest, appendText)
	if p.Ranks != nil {
		dst = field(dst, "ranks", p.Ranks, appendJSON)
	}
	dst = optionalList(dst, "pages", p.Pages, appendJSON)
	dst = optionalList(dst, "again", p.Again, appendKey)
	dst = optionalList(dst, "again_read", p.AgainRead, appendKey)
	dst = optional(dst, "whole", p.Whole, strconv.AppendBool)
	dst = optional(dst, "beside", p.Beside, strconv.AppendBool)
	dst = optional(dst, "first_insert", p.FirstInsert, appendLSN)
	dst = optional(dst, "unpublished", p.Unpublished, appendLSN)
	dst = optional(dst, "paused", p.Paused, strconv.AppendBool)
	dst = optional(dst, "cancelled", p.Cancelled, strconv.AppendBool)
	dst = optional(dst, "streamed", p.Streamed, strconv.AppendBool)
	dst = field(dst, "rows", p.Rows, appendNumber)
	dst = optionalTime(dst, "began_us", p.Began)
	if p.Request != nil {
		dst = append(appendName(dst, "request"), '{')
		dst = field(dst, "id", p.Request.ID, appendText)
		dst = append(appendRequest(dst, p.Request), '}')
	}
	return append(dst, '}')
}

func appendRange(dst []byte, r Range) []byte {
	dst = append(dst, '{')
	dst = optionalKey(dst, "after", r.After)
	dst = optionalKey(dst, "to", r.To)
	return append(dst, '}')
}

func appendKey(dst []byte, key []string) []byte { return appendList(dst, key, appendText) }

// appendText appends arbitrary bytes: as a JSON string if they are UTF-8, otherwise as {"base64":"…"}. A key that
// did not round-trip would skip rows.
func appendText(dst []byte, s string) []byte {
	if utf8.ValidString(s) {
		return appendString(dst, s)
	}
	dst = append(dst, `{"base64":"`...)
	dst = base64.StdEncoding.AppendEncode(dst, []byte(s))
	return append(dst, `"}`...)
}

// jsonText reads what appendText wrote.
type jsonText string

// UnmarshalJSON accepts a string or {"base64":"…"}, but not null.
func (t *jsonText) UnmarshalJSON(data []byte) error {
	if len(data) > 0 && data[0] == '"' {
		return json.Unmarshal(data, (*string)(t))
	}
	var b struct {
		Base64 *string `json:"base64"`
	}
	if len(data) > 0 && data[0] == '{' {
		if err := json.Unmarshal(data, &b); err != nil {
			return err
		}
	}
	if b.Base64 == nil {
		return fmt.Errorf(`text is %.40s, want a string or {"base64":"…"}`, bytes.ToValidUTF8(data, []byte("?")))
	}
	raw, err := base64.StdEncoding.DecodeString(*b.Base64)
	if err != nil {
		return err
	}
	*t = jsonText(raw)
	return nil
}

// jsonKey is a key; nil if it is absent.
type jsonKey []jsonText

func (k jsonKey) key() []string {
	if k == nil {
		return nil
	}
	out := make([]string, len(k))
	for i, v := range k {
		out[i] = string(v)
	}
	return out
}

type tableRecord struct {
	Table     *jsonText      `json:"table"`
	State     TableState     `json:"state"`
	Key       jsonKey        `json:"key"`
	KeyOrder  jsonText       `json:"key_order"`
	Ranges    []rangeRecord  `json:"ranges"`
	Newest    jsonText       `json:"newest"`
	Ranks     []byte         `json:"ranks"`
	Pages     []PageRange    `json:"pages"`
	Again     []jsonKey      `json:"again"`
	AgainRead []jsonKey      `json:"again_read"`
	Whole     bool           `json:"whole"`
	Beside    bool           `json:"beside"`
	First     jsonLSN        `json:"first_insert"`
	Before    jsonLSN        `json:"unpublished"`
	Streamed  bool           `json:"streamed"`
	Paused    bool           `json:"paused"`
	Cancelled bool           `json:"cancelled"`
	Rows      *int64         `json:"rows"`
	BeganUS   *int64         `json:"began_us"`
	Request   *requestRecord `json:"request"`
}

type rangeRecord struct {
	After jsonKey `json:"after"`
	To    jsonKey `json:"to"`
}

// table decodes the progress.
func (r *tableRecord) table() (*TableDelta, error) {
	var d TableDelta
	r.State = upgradeState(r.State)
	switch r.State {
	case TableWaiting, TablePending, TableReading, TableDone:
	default:
		return nil, fmt.Errorf("state is %s", quote(string(r.State)))
	}
	if r.Table == nil || r.Rows == nil || *r.Rows < 0 {
		return nil, errors.New(`"table" or "rows" is missing`)
	}
	d.TableProgress = TableProgress{
		Table: string(*r.Table), State: r.State, Key: r.Key.key(), Paused: r.Paused, Cancelled: r.Cancelled,
		Whole: r.Whole, Beside: r.Beside, Streamed: r.Streamed, Rows: *r.Rows, Began: timeOf(r.BeganUS),
		FirstInsert: LSN(r.First), Unpublished: LSN(r.Before), Pages: r.Pages, KeyOrder: string(r.KeyOrder),
		Newest: string(r.Newest), Ranks: r.Ranks,
	}
	if len(r.Ranks)%4 != 0 {
		return nil, fmt.Errorf(`"ranks" has %d bytes, which is no multiple of 4`, len(r.Ranks))
	}
	for _, x := range r.Ranges {
		d.Ranges = append(d.Ranges, Range{After: x.After.key(), To: x.To.key()})
	}
	var err error
	if d.Again, err = keysOf(r.Again); err != nil {
		return nil, err
	}
	if d.AgainRead, err = keysOf(r.AgainRead); err != nil {
		return nil, err
	}
	if r.Request != nil {
		if r.Request.ID == nil {
			return nil, errors.New(`its request has no "id"`)
		}
		if d.Request, err = r.Request.request(string(*r.Request.ID)); err != nil {
			return nil, err
		}
	}
	return &d, nil
}

func keysOf(list []jsonKey) ([][]string, error) {
	var out [][]string
	for _, k := range list {
		if k == nil {
			return nil, errors.New("a key is null")
		}
		out = append(out, k.key())
	}
	return out, nil
}

// timeOf reads microseconds since 1970; absent is the zero time.
func timeOf(us *int64) time.Time {
	if us == nil {
		return time.Time{}
	}
	return time.UnixMicro(*us).UTC()
}

// tablesOf decodes the progress of tables. allowNull permits null, which marks a removed table.
func tablesOf(m map[string]*tableRecord, allowNull bool) (map[uint32]*TableDelta, error) {
	if len(m) == 0 {
		return nil, nil
	}
	out := make(map[uint32]*TableDelta, len(m))
	for name, r := range m {
		oid, err := parseOID(name)
		if err != nil {
			return nil, err
		}
		if r == nil && allowNull {
			out[oid] = nil
			continue
		}
		if r == nil {
			return nil, fmt.Errorf("table %s is null", quote(name))
		}
		t, err := r.table()
		if err != nil {
			return nil, fmt.Errorf("table %s: %w", quote(name), err)
		}
		out[oid] = t
	}
	return out, nil
}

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

// appendTable appends the progress of one table as a JSON object. It uses again and read instead of p.Again. In a
// state record, again holds all keys. In a position record, they hold the added and the removed keys.
//
//	| field      | JSON            | meaning                                            |
//	| ---------- | --------------- | -------------------------------------------------- |
//	| table      | text            | TableProgress.Table                                |
//	| state      | string          | TableProgress.State                                |
//	| key        | [text], absent  | TableProgress.Key                                  |
//	| ranges     | array, absent   | [{"after":[text],"to":[text]}], absent for nil     |
//	| pages      | array, absent   | [{"leaf":1,"file":2,"from":3,"to":4}]              |
//	| again      | array, absent   | [[text]]                                           |
//	| again_read | array, absent   | [[text]], in a position record                     |
//	| whole      | true, absent    | TableProgress.Whole                                |
//	| beside     | true, absent    | TableProgress.Beside                               |
//	| first_insert | "X/Y", absent | TableProgress.FirstInsert                          |
//	| unpublished | "X/Y", absent  | TableProgress.Unpublished                          |
//	| streamed   | true, absent    | TableProgress.Streamed                             |
//	| paused     | true, absent    | TableProgress.Paused                               |
//	| cancelled  | true, absent    | TableProgress.Cancelled                            |
//	| rows       | integer         | TableProgress.Rows                                 |
//	| began_us   | integer, absent | TableProgress.Began, microseconds since 1970, UTC  |
//	| request    | object, absent  | TableProgress.Request, as in its record, with "id" |
func appendTable(dst []byte, p *TableProgress, again, read [][]string) []byte {
	dst = append(dst, `{"table":`...)
	dst = appendText(dst, p.Table)
	dst = append(dst, `,"state":`...)
	dst = appendString(dst, string(p.State))
	if p.Key != nil {
		dst = append(dst, `,"key":`...)
		dst = appendKey(dst, p.Key)
	}
	if len(p.Ranges) > 0 {
		dst = append(dst, `,"ranges":[`...)
		for i := range p.Ranges {
			dst = appendRange(dst, &p.Ranges[i], i > 0)
		}
		dst = append(dst, ']')
	}
	if len(p.Pages) > 0 {
		open := `,"pages":[`
		for _, r := range p.Pages {
			dst = fmt.Appendf(dst, `%s{"leaf":%d,"file":%d,"from":%d,"to":%d}`, open, r.Leaf, r.File, r.From, r.To)
			open = ","
		}
		dst = append(dst, ']')
	}
	if len(again) > 0 {
		dst = append(dst, `,"again":`...)
		dst = appendKeys(dst, again)
	}
	if len(read) > 0 {
		dst = append(dst, `,"again_read":`...)
		dst = appendKeys(dst, read)
	}
	if p.Whole {
		dst = append(dst, `,"whole":true`...)
	}
	if p.Beside {
		dst = append(dst, `,"beside":true`...)
	}
	if p.FirstInsert != 0 {
		dst = append(p.FirstInsert.Append(append(dst, `,"first_insert":"`...)), '"')
	}
	if p.Unpublished != 0 {
		dst = append(p.Unpublished.Append(append(dst, `,"unpublished":"`...)), '"')
	}
	if p.Paused {
		dst = append(dst, `,"paused":true`...)
	}
	if p.Cancelled {
		dst = append(dst, `,"cancelled":true`...)
	}
	if p.Streamed {
		dst = append(dst, `,"streamed":true`...)
	}
	dst = append(dst, `,"rows":`...)
	dst = strconv.AppendInt(dst, p.Rows, 10)
	if !p.Began.IsZero() {
		dst = append(dst, `,"began_us":`...)
		dst = strconv.AppendInt(dst, p.Began.UnixMicro(), 10)
	}
	if p.Request != nil {
		dst = append(dst, `,"request":{"id":`...)
		dst = appendText(dst, p.Request.ID)
		dst = append(dst, ',')
		dst = appendRequest(dst, p.Request)
		dst = append(dst, '}')
	}
	return append(dst, '}')
}

func appendRange(dst []byte, r *Range, comma bool) []byte {
	if comma {
		dst = append(dst, ',')
	}
	dst = append(dst, '{')
	if r.After != nil {
		dst = append(dst, `"after":`...)
		dst = appendKey(dst, r.After)
	}
	if r.To != nil {
		if r.After != nil {
			dst = append(dst, ',')
		}
		dst = append(dst, `"to":`...)
		dst = appendKey(dst, r.To)
	}
	return append(dst, '}')
}

func appendKeys(dst []byte, keys [][]string) []byte {
	dst = append(dst, '[')
	for i, k := range keys {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = appendKey(dst, k)
	}
	return append(dst, ']')
}

func appendKey(dst []byte, key []string) []byte {
	dst = append(dst, '[')
	for i, v := range key {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = appendText(dst, v)
	}
	return append(dst, ']')
}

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
	Ranges    []rangeRecord  `json:"ranges"`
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
		FirstInsert: LSN(r.First), Unpublished: LSN(r.Before), Pages: r.Pages,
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

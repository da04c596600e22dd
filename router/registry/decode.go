package registry

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/router/schema"
)

// Decode converts a record's key, value or both to JSON. What cannot be decoded stays as it is, for the caller to
// show or report. The only error is an outage.
func (c *Client) Decode(ctx context.Context, r *kgo.Record, key, value bool) (err error) {
	decode := func(wanted bool, data *[]byte, overflow []byte) {
		if id, ok := c.idOf(*data); ok && wanted && err == nil {
			var decoded []byte
			if decoded, err = c.decode(ctx, id, *data, overflow); err == nil {
				*data = decoded
			} else if errors.Is(err, schema.ErrUnreadable) {
				err = nil
			}
		}
	}
	decode(key, &r.Key, nil)
	decode(key, header(r, "previous-key"), nil)
	decode(value, &r.Value, *header(r, schema.OverflowHeader))
	return err
}

// idOf returns a version with only the id of a key or value. ok is false if data is not in the wire format.
func (c *Client) idOf(data []byte) (id schema.Version, ok bool) {
	if c.o.Glue == nil {
		id.ID, ok = schema.ID(data)
		return id, ok
	}
	rest, ok := bytes.CutPrefix(data, []byte(glueFrame))
	return id, ok && copy(id.UUID[:], rest) == len(id.UUID)
}

func header(r *kgo.Record, name string) *[]byte {
	if i := slices.IndexFunc(r.Headers, func(h kgo.RecordHeader) bool { return h.Key == name }); i >= 0 {
		return &r.Headers[i].Value
	}
	return new([]byte)
}

func (c *Client) decode(ctx context.Context, id schema.Version, data, overflow []byte) ([]byte, error) {
	known, ok := c.decoders.Load(id)
	if !ok {
		err := c.call("read schema "+cmp.Or(uuidText(id.UUID), strconv.Itoa(id.ID)), func(cl api) error {
			v, err := cl.read(ctx, id)
			if err == nil {
				known, err = schema.NewDecoder(v)
			}
			return err
		})
		if errors.Is(err, schema.ErrUnreadable) {
			known = err
		} else if err != nil {
			return nil, err
		}
		c.decoders.Store(id, known)
	}
	if err, ok := known.(error); ok {
		return nil, err
	}
	return known.(*schema.Decoder).Append(make([]byte, 0, 4*len(data)), data, overflow)
}

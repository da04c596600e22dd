package main

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/config"
)

func TestARequestNamesAStatusURLThatCanBeOpened(t *testing.T) {
	for listen, want := range map[string]string{
		":8642": "http://127.0.0.1:8642/status", "[::]:8642": "http://127.0.0.1:8642/status",
		"[::1]:1": "http://[::1]:1/status", "relay:80": "http://relay:80/status", "": "",
	} {
		var c config.Config
		c.Admin.Listen = listen
		got := ""
		if url := newRequestOutput(c, nil, checkpoint.Request{}, 0).Status; url != nil {
			got = *url
		}
		if got != want {
			t.Errorf("admin.listen %q: got %q, want %q", listen, got, want)
		}
	}
}

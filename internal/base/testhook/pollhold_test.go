package testhook

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"
)

func TestAPollAndAHoldExcludeEachOther(t *testing.T) {
	f := PollHold(filepath.Join(t.TempDir(), "hold"))
	release, err := f.Hold()
	if err != nil {
		t.Fatal(err)
	}
	if _, ok, err := f.Begin(); ok || err != nil {
		t.Fatalf("during the hold: %t, %v", ok, err)
	}
	release()
	end, ok, err := f.Begin()
	if !ok || err != nil {
		t.Fatalf("after the hold: %t, %v", ok, err)
	}
	defer end()
	if _, err := f.lock(syscall.LOCK_EX | syscall.LOCK_NB); !errors.Is(err, syscall.EWOULDBLOCK) {
		t.Errorf("a hold would not wait for the running poll: %v", err)
	}
}

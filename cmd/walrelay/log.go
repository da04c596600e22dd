package main

import (
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/command/wiring"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
)

// newLogger builds the root logger, from which the component loggers are derived.
func newLogger(c config.Config, local advise.Local, stderr io.Writer) (zerolog.Logger, error) {
	log, settings, err := newReloadableLogger(c, local, stderr)
	return log.Level(zerolog.Level(settings.level.Load())), err
}

// newReloadableLogger is newLogger with settings that can change for all derived loggers. The writers in also get each
// line as JSON, with secrets not masked.
func newReloadableLogger(
	c config.Config, local advise.Local, stderr io.Writer, also ...io.Writer,
) (zerolog.Logger, *logSettings, error) {
	s := &logSettings{to: unescaped(stderr)}
	s.addSecrets(c)
	var w io.Writer = s
	if c.Log.Format == config.LogConsole || c.Log.Format == config.LogAuto && isTerminal(stderr) {
		w = zerolog.ConsoleWriter{
			Out: w, NoColor: !isTerminal(stderr), TimeFormat: time.DateTime, FormatPrepare: escapeMessage,
		}
	}
	w = zerolog.MultiLevelWriter(append(also, hintWriter{w, local})...)
	zerolog.DurationFieldUnit = time.Second // the fields are named …_seconds
	return zerolog.New(w).Sample(s).With().Timestamp().Logger(), s, s.setLevel(c.Log.Level)
}

// escapeMessage makes an event's message safe for a terminal. The console format quotes only the fields.
func escapeMessage(event map[string]any) error {
	if text, ok := event[zerolog.MessageFieldName].(string); ok {
		event[zerolog.MessageFieldName] = quoting.Terminal(text)
	}
	return nil
}

// logSettings filters log lines by level and masks the configuration's secrets in them. Invariant 9 relies on types
// that do not print their value; masking is a fallback for errors from drivers.
type logSettings struct {
	to      io.Writer
	level   atomic.Int32
	configs []config.Config // all that this process has tried, because a replaced secret may still be valid
	secrets atomic.Pointer[strings.Replacer]
}

func (s *logSettings) setLevel(name string) error {
	level, err := zerolog.ParseLevel(name)
	if err != nil {
		return fmt.Errorf("log level %q: %w", name, err)
	}
	s.level.Store(int32(level))
	return nil
}

func (s *logSettings) addSecrets(c config.Config) {
	s.secrets.Store(c.Redactor(s.configs...))
	s.configs = append(s.configs, c)
}

// Sample implements zerolog.Sampler. Unlike a logger's level, its sampler is shared with derived loggers.
func (s *logSettings) Sample(level zerolog.Level) bool { return int32(level) >= s.level.Load() }

// Write writes the line with a single call, so that concurrent lines do not interleave. It returns len(p), because
// masking is not a short write.
func (s *logSettings) Write(p []byte) (int, error) {
	if _, err := io.WriteString(s.to, s.secrets.Load().Replace(string(p))); err != nil {
		return 0, fmt.Errorf("write log: %w", err)
	}
	return len(p), nil
}

// loggedSpec is wiring.Spec for a command that logs to stderr.
func (a *app) loggedSpec(c config.Config) (connector.Spec, zerolog.Logger, error) {
	log, err := newLogger(c, a.local, a.stderr)
	if err != nil {
		return connector.Spec{}, log, err
	}
	spec, err := wiring.Spec(c, log)
	return spec, log, err
}

// remedyField matches a field of a log line that holds a remedy. No value can imitate it, because JSON escapes quotes.
var remedyField = regexp.MustCompile(`(,"(?:hint|command)":)("(?:[^"\\]|\\.)*")`)

// hintWriter completes the commands in the remedies of log lines, which it gets as JSON. Other fields may be the user's.
type hintWriter struct {
	to    io.Writer
	local advise.Local
}

// Write implements io.Writer.
func (w hintWriter) Write(p []byte) (int, error) {
	line := remedyField.ReplaceAllFunc(p, func(field []byte) []byte {
		parts := remedyField.FindSubmatch(field)
		var remedy string
		if json.Unmarshal(parts[2], &remedy) != nil || w.local.Complete(remedy) == remedy {
			return field
		}
		completed, _ := json.Marshal(w.local.Complete(remedy)) // a string always encodes
		return slices.Concat(parts[1], completed)
	})
	if _, err := w.to.Write(line); err != nil {
		return 0, err
	}
	return len(p), nil
}

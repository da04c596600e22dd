package pgserver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// englishLocale is that of the official image and of most hosted services.
const englishLocale = "en_US.UTF-8"

// initdbEnglish makes a cluster that sorts and folds case like englishLocale. Slim images lack that locale, so it
// tries the closest substitutes in turn. A failed initdb leaves the data directory empty.
func (s *Server) initdbEnglish(ctx context.Context) error {
	if s.initdb(ctx, "--locale="+englishLocale) == nil {
		return nil
	}
	if dir, err := compileEnglish(ctx); err == nil {
		s.env = []string{"LOCPATH=" + dir}
		if s.initdb(ctx, "--locale="+englishLocale) == nil {
			return nil
		}
		s.env = nil
	}
	drawback := "ICU sorts instead, which may order spaces and punctuation differently"
	err := s.initdb(ctx, "--locale=C.UTF-8", "--locale-provider=icu", "--icu-locale=en-US-u-ka-shifted-ks-level4")
	if err != nil { // as before PostgreSQL 15
		drawback, err = "ORDER BY and ILIKE follow the locale C", s.initdb(ctx, "--locale=C")
	}
	if err == nil {
		s.options.Notify(fmt.Sprintf("warning: this machine lacks the locale %s, so %s; "+
			"install the package locales or glibc-langpack-en", englishLocale, drawback))
	}
	return err
}

// compileEnglish compiles the locale from glibc's sources into the cache, once. It returns the directory for LOCPATH.
func compileEnglish(ctx context.Context) (string, error) {
	cache, err := cacheDir()
	if err != nil {
		return "", err
	}
	final := filepath.Join(cache, englishLocale)
	if _, err := os.Stat(final); err == nil {
		return cache, nil
	}
	tmp, err := os.MkdirTemp(cache, "locale-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(tmp)
	compiled := filepath.Join(tmp, englishLocale)
	if err := exec.CommandContext(ctx, "localedef", "-i", "en_US", "-f", "UTF-8", compiled).Run(); err != nil {
		return "", err
	}
	if err := os.Rename(compiled, final); err != nil && !errors.Is(err, os.ErrExist) { // another process was faster
		return "", err
	}
	return cache, nil
}

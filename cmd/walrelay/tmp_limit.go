package main

import (
	"fmt"

	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// tmpLimitEnv is how the chart passes on tmpSizeLimit.
const tmpLimitEnv = "WALRELAY_TMP_LIMIT"

// limitTmp keeps comparisons and sweeps within a size of /tmp, unless that is "".
func limitTmp(text string) error {
	if text == "" {
		return nil
	}
	size, err := config.ParseSize(text)
	if err != nil {
		return fmt.Errorf("%s: %q %w", tmpLimitEnv, text, err)
	}
	fold.LimitFiles("/tmp", int64(size))
	return nil
}

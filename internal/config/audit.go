package config

import (
	"errors"
	"math"
	"strconv"
	"strings"
)

// Audit configures the comparison of topics with tables that runs beside the stream.
type Audit struct {
	Enabled bool    `yaml:"enabled"`
	Budget  Percent `yaml:"budget"` // of the time
	Repair  bool    `yaml:"repair"`
	// RepairLimit is how many rows of a table may differ for it to be repaired. It applies to verify --repair too.
	RepairLimit int `yaml:"repair-limit"`
	// Interval is the time between two comparisons of a table; 0: round after round.
	Interval Duration `yaml:"interval"`
}

// Percent is a share, in hundredths of a percent.
type Percent int64

// parsePercent requires the sign, because 0.5 could mean half of a percent or half of the whole.
func parsePercent(s string) (Percent, error) {
	number, signed := strings.CutSuffix(strings.TrimSpace(s), "%")
	f, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	if !signed || err != nil || !(math.Abs(f) < math.MaxInt32) {
		return 0, errors.New("is not a percentage")
	}
	return Percent(math.Round(f * 100)), nil
}

// Fraction returns 1 for 100%.
func (p Percent) Fraction() float64 { return float64(p) / 100 / 100 }

// String returns the form in the file, such as 5%.
func (p Percent) String() string { return strconv.FormatFloat(float64(p)/100, 'f', -1, 64) + "%" }

// MarshalText returns String, so that encoders use the file's syntax.
func (p Percent) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

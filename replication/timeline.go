package replication

import (
	"bufio"
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
)

// TimelineSwitch is a line of a timeline history file: an ancestor of the server's timeline, and the switch point.
type TimelineSwitch struct {
	Timeline int32
	At       checkpoint.LSN // end of the shared WAL
}

// ParseTimelineHistory parses the result of TIMELINE_HISTORY. Each line has a timeline, a switch point and a
// reason, oldest first. Comments start with #. Timeline 1 has an empty history.
func ParseTimelineHistory(content []byte) ([]TimelineSwitch, error) {
	var history []TimelineSwitch
	lines := bufio.NewScanner(bytes.NewReader(content))
	lines.Buffer(nil, 1<<20) // a recovery target's name may be part of the reason
	for lines.Scan() {
		line := strings.TrimSpace(lines.Text())
		if line == "" || line[0] == '#' {
			continue
		}
		fields := strings.Fields(line)
		if len(fields) < 2 {
			return nil, fmt.Errorf("parse timeline history %q: want a timeline and an LSN", line)
		}
		tli, err := strconv.ParseInt(fields[0], 10, 32)
		if err != nil || tli < 1 {
			return nil, fmt.Errorf("parse timeline history %q: want a timeline, 1 or above", line)
		}
		at, err := checkpoint.ParseLSN(fields[1])
		if err != nil {
			return nil, fmt.Errorf("parse timeline history: %w", err)
		}
		// The server demands the same of the file.
		if n := len(history); n > 0 && int32(tli) <= history[n-1].Timeline {
			return nil, fmt.Errorf("parse timeline history %q: timelines must increase from line to line", line)
		}
		history = append(history, TimelineSwitch{Timeline: int32(tli), At: at})
	}
	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("parse timeline history: %w", err)
	}
	return history, nil
}

// CheckTimeline checks that position p on the timeline of cp is in the history of a server on timeline current.
// That is so if the timelines are equal, or if the server switched at p or later. Otherwise p is on another branch,
// however far the WAL has grown, and the result is a *checkpoint.Refusal.
//
// Two clusters restored from one backup may both use timeline 2. This check cannot detect that.
func CheckTimeline(cp checkpoint.Source, p checkpoint.LSN, current int32, history []TimelineSwitch) error {
	if cp.Timeline == 0 || p == 0 || cp.Timeline == current {
		return nil
	}
	i := slices.IndexFunc(history, func(s TimelineSwitch) bool { return s.Timeline == cp.Timeline })
	if i >= 0 && p <= history[i].At {
		return nil
	}
	how := fmt.Sprintf("the server is on timeline %d, which does not descend from timeline %d", current, cp.Timeline)
	lsn := "L with an LSN of this server's WAL"
	if i >= 0 {
		how = fmt.Sprintf("the server left timeline %d at %s for timeline %d, %d bytes before the checkpoint",
			cp.Timeline, history[i].At, current, uint64(p-history[i].At))
		lsn = history[i].At.String()
	}
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("the server's WAL is behind the checkpoint: the checkpoint is at %s on timeline %d, and %s",
			p, cp.Timeline, how),
		Risk: "the server lost commits in a failover or restore that Kafka already holds, " +
			"and new ones would be mistaken for old ones and skipped",
	},
		"point source.dsn to the server that has the checkpoint's timeline",
		"or accept the loss: "+advise.SetLSN(lsn), advise.ThenRepair())
}

// ForkedBefore returns the LSN at which the server left the checkpoint's timeline, if that is before the position
// but after every delivered transaction. The server then lost only idle WAL, and the stream can resume there.
// Otherwise it returns 0.
func ForkedBefore(cp checkpoint.Checkpoint, history []TimelineSwitch) checkpoint.LSN {
	i := slices.IndexFunc(history, func(s TimelineSwitch) bool { return s.Timeline == cp.Source.Timeline })
	if i < 0 {
		return 0
	}
	// A record that starts before the switch point does not end after it.
	at, p := history[i].At, cp.Position
	if p.LSN <= at || p.CommitLSN >= at || !p.Cut.IsZero() {
		return 0
	}
	return at
}

func verifyTimeline(f Facts) error {
	return CheckTimeline(f.Checkpoint.Source, f.Checkpoint.Position.LSN, f.Database.Timeline, f.History)
}

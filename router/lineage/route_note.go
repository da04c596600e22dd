package lineage

import (
	"encoding/json"
	"regexp"
)

// This file reads and writes the line with a connector's outbox routes, in the comment of its insert-only
// publication. Other connectors and releases read that line; see internal/outbox/ownership.

const prefix = "\nwalrelay sends "

var line = regexp.MustCompile(prefix + `(\[.*\])`)

// ParseRouteNote returns the routes in a comment. A damaged line counts as none, and its connector writes it again.
func ParseRouteNote[Route any](comment string) (routes []Route, found bool) {
	match := line.FindStringSubmatch(comment)
	if match == nil || json.Unmarshal([]byte(match[1]), &routes) != nil {
		return nil, false
	}
	return routes, true
}

// ReplaceRouteNote returns the comment with other routes.
func ReplaceRouteNote[Route any](comment string, routes []Route) (string, error) {
	list, err := json.Marshal(routes)
	return line.ReplaceAllString(comment, "") + prefix + string(list), err
}

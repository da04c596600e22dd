package main

import (
	"crypto/rand"
	"fmt"
	"regexp"
	"strings"
)

// The jobs, as for init --for.
const (
	events = "events"
	tables = "tables"
)

// id is part of the name of everything that a trial makes. Nothing else is changed or removed.
type id string

var validID = regexp.MustCompile(`^[a-z2-7]{8}$`)

func newID() id { return id(strings.ToLower(rand.Text()[:8])) }

func parseID(s string) (id, error) {
	if !validID.MatchString(s) {
		return "", fmt.Errorf("%q is not the id of a trial; that is the eight characters after walrelay_acceptance_ "+
			"in the names of its schema and slots", s)
	}
	return id(s), nil
}

// schema needs no quotes. With an underscore, it also begins the names of the slots and publications.
func (i id) schema() string { return "walrelay_acceptance_" + string(i) }

// outbox is not named "outbox", so that the pattern "*.outbox" of another connector does not send its events.
func (i id) outbox() string { return i.schema() + ".trial_outbox" }

func (i id) connector(job string) string { return "acceptance-" + string(i) + "-" + job }

func (i id) slot(job string) string { return i.schema() + "_" + job }

// prefix begins the name of every topic. Transactional ids begin in the same way, so one prefix serves for all ACLs.
func (i id) prefix() string { return "walrelay-acceptance-" + string(i) + "." }

// topicPrefix is the value of topics.prefix.
func (i id) topicPrefix(job string) string { return i.prefix() + job }

func (i id) eventTopic() string { return i.topicPrefix(events) + ".account" }

func (i id) tableTopic(table string) string {
	return i.topicPrefix(tables) + "." + i.schema() + "." + table
}

//go:build linux

package main

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"path"
	"strings"
	"syscall"
	"time"

	"github.com/walrelay/walrelay/internal/dev/browser"
)

// operate gives the operator the access that somebody on call has.
func (s *site) operate(command, rest string) (string, error) {
	name, argument, _ := strings.Cut(rest, " ")
	switch db := s.db[name]; {
	case command == "alerts":
		return s.alerts()
	case command == "page" && s.connectors[name] != nil:
		return s.connectors[name].page(argument)
	case command == "ps":
		return s.services(), nil
	case command == "sh":
		return s.output(rest)
	case command == "sql" && db != nil:
		out, err := s.query(name, argument)
		return cmp.Or(out, "Done."), err
	case command == "start", command == "restart":
		return "Done.", s.restart(name)
	case command == "log" && db != nil:
		return s.output(`grep -v 'the database system is' "$1/server.log" | tail -n 30`, db.Dir())
	case command == "log" && name == "kafka":
		return s.output(`tail -n 30 "$1/node0.log"`, s.kafka.Dir())
	case command == "log" && s.connectors[name] != nil:
		return s.output(`tail -n 30 "$1.log"`, name)
	}
	return "", fmt.Errorf("unknown command or service\n%s", usage)
}

func (s *site) restart(name string) error {
	switch {
	case name == "kafka":
		return s.kafka.Restart(s.ctx, 0)
	case s.connectors[name] != nil:
		return s.connectors[name].process.Load().End(syscall.SIGTERM, 20*time.Second)
	case s.db[name] == nil:
		return fmt.Errorf("unknown service %q\n%s", name, usage)
	case name == "db1" && s.moved.Load():
		return errors.New("the cluster manager has fenced db1, because there must not be two primaries")
	}
	return s.db[name].Restart(s.ctx, nil)
}

func (s *site) services() (out string) {
	for _, service := range [][2]string{
		{"db1", s.db["db1"].Addr()}, {"db2", s.db["db2"].Addr()}, {"kafka", s.kafka.Brokers()[0]},
		{events, s.connectors[events].admin}, {tables, s.connectors[tables].admin},
	} {
		state := "down"
		if conn, err := net.Dial("tcp", service[1]); err == nil && conn.Close() == nil {
			state = "up"
		}
		out += fmt.Sprintf("%-12s %-16s %s\n", service[0], service[1], state)
	}
	return out
}

func (s *site) alerts() (out string, err error) {
	var answer struct {
		Data struct {
			Alerts []struct {
				State               string
				Labels, Annotations map[string]string
			}
		}
	}
	err = get(s.prometheus+"/api/v1/alerts", &answer)
	for _, a := range answer.Data.Alerts {
		out += fmt.Sprintf("%s of %s (%s): %s\n  docs/%s\n", a.Labels["alertname"], a.Labels["connector"],
			a.State, a.Annotations["summary"], path.Base(a.Annotations["runbook_url"]))
	}
	return cmp.Or(out, "No alert is firing."), err
}

// page returns the text of the status page, with the targets of its links.
func (c *connector) page(screenshot string) (string, error) {
	if err := get(c.admin+"/status", new(any)); err != nil {
		return "", fmt.Errorf("the page does not load: %w", err)
	}
	tab, err := browser.Start()
	if err != nil {
		return "", err
	}
	defer tab.Close()
	if err := cmp.Or(tab.Resize(1100), tab.Call("Page.enable", browser.Args{}, nil),
		tab.Call("Page.addScriptToEvaluateOnNewDocument",
			browser.Args{"source": "sessionStorage.token = '" + token + "'"}, nil),
		tab.Call("Page.navigate", browser.Args{"url": "http://" + c.admin}, nil)); err != nil {
		return "", err
	}
	text, err := tab.Wait(`(!board.hidden || notice.innerText) && document.querySelector('main').innerText +
		[...new Set([...board.querySelectorAll('a')].map(a => '\nlink: docs/runbook.md' + a.hash))].join('')`)
	if err == nil && screenshot != "" {
		return "Saved.", tab.Screenshot(screenshot)
	}
	return strings.ReplaceAll(text, "\n\n", "\n"), err
}

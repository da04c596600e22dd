package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

const whereToStart = `To see it work without any set-up, run "walrelay demo". To try or test your
application on temporary servers, run "walrelay dev". For your own database:

  1. "walrelay init" writes a configuration file.
  2. "walrelay check" lists what PostgreSQL and Kafka lack, with the fixes.
  3. "walrelay run" sends the existing rows, and then every change.`

// addSection adds commands that --help lists together.
func addSection(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title})
	for _, cmd := range commands {
		cmd.GroupID = title
		root.AddCommand(cmd)
	}
}

// listBySection has --help show each command's section in a column. Scripts take the commands from the first words of
// the block "Available Commands", so a section cannot have a heading of its own.
func listBySection(root *cobra.Command) {
	usual := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		if cmd != root {
			return usual(cmd)
		}
		var list strings.Builder
		for _, section := range root.Groups() {
			for _, sub := range root.Commands() {
				if sub.GroupID == section.ID {
					fmt.Fprintf(&list, "  %-11s %-9s %s\n", sub.Name(), "["+section.Title+"]", sub.Short)
				}
			}
		}
		_, err := fmt.Fprintf(root.OutOrStderr(), rootUsage, &list, root.LocalFlags().FlagUsages())
		return err
	})
}

const rootUsage = `Usage:
  walrelay [flags]
  walrelay [command]

Available Commands:
%s
Flags:
%s
Use "walrelay [command] --help" for more information about a command.
`

package main

import "github.com/spf13/cobra"

const whereToStart = `To see it work without any set-up, run "walrelay demo". To try or test your
application on temporary servers, run "walrelay dev". For your own database:

  1. "walrelay init" writes a configuration file.
  2. "walrelay check" lists what PostgreSQL and Kafka lack, with the fixes.
  3. "walrelay run" sends the existing rows, and then every change.`

// addSection adds commands that --help lists together.
func addSection(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
	for _, cmd := range commands {
		cmd.GroupID = title
		root.AddCommand(cmd)
	}
}

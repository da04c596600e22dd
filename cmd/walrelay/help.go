package main

import (
	"fmt"

	"github.com/spf13/cobra"
)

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

// newCompletionCommand returns the command that prints shell completion scripts.
func newCompletionCommand() *cobra.Command {
	shells := []string{"bash", "zsh", "fish", "powershell"}
	return &cobra.Command{
		Use:   "completion SHELL",
		Short: "Print a completion script for bash, zsh, fish or powershell",
		Long: "Prints a script that completes commands and flags. For bash, now or in ~/.bashrc:\n" +
			"  source <(walrelay completion bash)",
		ValidArgs: shells,
		Args:      cobra.MatchAll(cobra.ExactArgs(1), cobra.OnlyValidArgs),
		RunE: func(cmd *cobra.Command, args []string) error {
			root, out := cmd.Root(), cmd.OutOrStdout()
			var err error
			switch args[0] {
			case "bash":
				err = root.GenBashCompletionV2(out, true)
			case "zsh":
				err = root.GenZshCompletion(out)
			case "fish":
				err = root.GenFishCompletion(out, true)
			case "powershell":
				err = root.GenPowerShellCompletionWithDesc(out)
			}
			if err != nil {
				return fmt.Errorf("print completion script: %w", err)
			}
			return nil
		},
	}
}

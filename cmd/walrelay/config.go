package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/internal/config"
)

// newConfigCommand returns the config command, with the subcommands print and schema.
func newConfigCommand(a *app) *cobra.Command {
	cmd := newGroup("config", "Show the effective configuration, or its schema")
	a.addConfigFlag(cmd.PersistentFlags())
	cmd.AddCommand(&cobra.Command{
		Use:   "print [-c FILE]",
		Short: "Print the effective configuration, defaults included, secrets masked",
		Long: "Loads FILE and reports all of its problems (exit 2). If there are none, prints the\n" +
			"effective configuration: defaults filled in, references resolved, secrets masked.\n" +
			"No connection is made.",
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			c, err := a.loadConfig()
			if err != nil {
				return err
			}
			return c.Print(a.stdout)
		},
	}, &cobra.Command{
		Use:   "schema",
		Short: "Print the JSON Schema of the configuration file, for editors",
		Long: "Prints the JSON Schema (draft 2020-12) of the configuration file. With the\n" +
			"YAML language server, save it and begin the file with\n" +
			"  # yaml-language-server: $schema=./walrelay.schema.json",
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			if _, err := a.stdout.Write(config.Schema()); err != nil {
				return fmt.Errorf("print schema: %w", err)
			}
			return nil
		},
	})
	return cmd
}

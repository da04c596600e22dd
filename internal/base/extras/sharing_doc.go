// Package sharing describes what tells the records of tables and connectors apart if they have a topic in common.
package extras

// Package ci tests the script .ci/run, with stand-ins for make and the other programs.
package ci

// Package ci tests the scripts .ci/run and .ci/tests, with stand-ins for make and the other programs.
package ci

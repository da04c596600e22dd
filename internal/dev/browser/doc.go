// Package browser drives one tab of a headless Chromium through the DevTools protocol, for tests.
package browser

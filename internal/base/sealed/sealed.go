// Package sealed gives a public type members that only this module can use. They are no part of the promised API.
package sealed

// Box holds such members. Embed it under an unexported alias, so that the public type gains no exported name.
type Box[T any] struct{ content T }

func (b *Box[T]) open() *T { return &b.content }

// Open returns the content of the Box that owner embeds.
func Open[T any](owner interface{ open() *T }) *T { return owner.open() }

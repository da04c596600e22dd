package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"strings"
	"testing"
)

func TestEveryNameThatAProgramCanUseIsListed(t *testing.T) {
	const source = `package p
		const Limit, limit = 1, 2
		func New() *Reader { return nil }
		type base struct{ Promoted, hidden int }
		func (base) Close() {}
		type Reader struct { base; Size int }
		func (*Reader) Read() {}
		func (*Reader) fill() {}
		type Source interface{ Next(); reset() }
		type Old = Reader
		type Base = base`
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "p.go", source, 0)
	if err != nil {
		t.Fatal(err)
	}
	pkg, err := new(types.Config).Check("p", files, []*ast.File{file}, nil)
	if err != nil {
		t.Fatal(err)
	}
	const want = "Base Base.Close() Base.Promoted Limit New Old " +
		"Reader Reader.Close() Reader.Promoted Reader.Read() Reader.Size Source Source.Next()"
	if got := strings.Join(names(pkg), " "); got != want {
		t.Errorf("names are\n%s, want\n%s", got, want)
	}
}

// Command apinames prints the exported names of the packages that other modules can import, one per line. Run it in the
// module's root. "make api" compares the result with .ci/api.txt.
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
)

func main() {
	lines, err := moduleNames()
	if err != nil {
		fmt.Fprintln(os.Stderr, "apinames:", err)
		os.Exit(1)
	}
	fmt.Println(strings.Join(lines, "\n"))
}

// listed is a package as "go list" describes it.
type listed struct {
	ImportPath, Name, Export string
	GoFiles                  []string
	Module                   struct{ Path string }
}

func list(args ...string) (packages []listed, err error) {
	cmd := exec.Command("go", append([]string{"list", "-json=ImportPath,Name,Export,GoFiles,Module"}, args...)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	for in := json.NewDecoder(bytes.NewReader(out)); err == nil && in.More(); {
		var p listed
		err = in.Decode(&p)
		packages = append(packages, p)
	}
	if err != nil {
		return nil, fmt.Errorf("list packages: %w", err)
	}
	return packages, nil
}

func isInternal(path string) bool { return strings.Contains(path+"/", "/internal/") }

func moduleNames() (lines []string, err error) {
	all, err := list("./...")
	if err != nil {
		return nil, err
	}
	args := []string{"-export"}
	for _, p := range all {
		if p.Name != "main" && len(p.GoFiles) > 0 && !isInternal(p.ImportPath) {
			args = append(args, p.ImportPath)
		}
	}
	public, err := list(args...)
	if err != nil {
		return nil, err
	}
	for _, p := range public {
		open := func(string) (io.ReadCloser, error) { return os.Open(p.Export) }
		pkg, err := importer.ForCompiler(token.NewFileSet(), "gc", open).Import(p.ImportPath)
		if err != nil {
			return nil, fmt.Errorf("read the types of %s: %w", p.ImportPath, err)
		}
		for _, name := range names(pkg) {
			lines = append(lines, strings.TrimPrefix(p.ImportPath, p.Module.Path+"/")+"."+name)
		}
	}
	slices.Sort(lines)
	return lines, nil
}

// names returns a package's exported names, with the fields and methods of its types.
func names(pkg *types.Package) (all []string) {
	for _, name := range pkg.Scope().Names() {
		if !token.IsExported(name) {
			continue
		}
		all = append(all, name)
		if t, ok := pkg.Scope().Lookup(name).(*types.TypeName); ok && !listedElsewhere(t) {
			for _, member := range members(t.Type()) {
				all = append(all, name+"."+member)
			}
		}
	}
	return all
}

// listedElsewhere reports whether t is an alias of a type that can be imported. Any other alias exports its members.
func listedElsewhere(t *types.TypeName) bool {
	target, named := types.Unalias(t.Type()).(*types.Named)
	if !t.IsAlias() || !named {
		return false
	}
	o := target.Obj()
	return o.Pkg() == nil || o.Exported() && !isInternal(o.Pkg().Path())
}

// members returns the exported fields and methods of a type, with those that it gets by embedding.
func members(t types.Type) []string {
	all, receiver := fields(t), t
	if !types.IsInterface(t) {
		receiver = types.NewPointer(t)
	}
	for method := range types.NewMethodSet(receiver).Methods() {
		if method.Obj().Exported() {
			all = append(all, method.Obj().Name()+"()")
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// fields includes the fields of embedded structs that have no exported name to be listed under.
func fields(t types.Type) (all []string) {
	s, ok := t.Underlying().(*types.Struct)
	if !ok {
		return nil
	}
	for f := range s.Fields() {
		if f.Exported() {
			all = append(all, f.Name())
		} else if f.Embedded() {
			all = append(all, fields(f.Type())...)
		}
	}
	return all
}

package api

import (
	"go/ast"
	"go/doc"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// internalsFile lists the names that are exported only for holdfast's own packages. They
// can never be removed, so a new one belongs in an internal package instead.
const internalsFile = "api/internals.txt"

// label follows the name at the start of the comment of each of them.
const label = " is not for applications."

// A declaration is an exported name, as the reference of its package shows it.
type declaration struct {
	name         string // such as rlock.Verbs or redlock.Lock.Group
	labeled      bool
	usesInternal bool // its signature has a type of an internal package
}

func TestExportedInternalsAreLabeledAndDoNotGrow(t *testing.T) {
	var labeled []string
	for folder := range layers {
		if folder == "" || strings.HasPrefix(folder, "internal/") {
			continue
		}
		for _, d := range declarationsOf(t, folder) {
			if d.labeled {
				labeled = append(labeled, d.name)
			} else if d.usesInternal {
				t.Errorf("%s uses an internal type: got no %q in its comment, want that label", d.name, label)
			}
		}
	}
	slices.Sort(labeled)
	text, err := os.ReadFile(internalsFile)
	if err != nil {
		t.Fatal(err)
	}
	if listed := strings.Fields(string(text)); !slices.Equal(labeled, listed) {
		t.Errorf("got these labeled names, want those in %s:\n%s", internalsFile, strings.Join(labeled, "\n"))
	}
}

// declarationsOf returns the functions, types and variables of a package. The label of a
// package covers its contents, and that of a type its methods, so those are omitted.
func declarationsOf(t *testing.T, folder string) (all []declaration) {
	t.Helper()
	files, err := filepath.Glob(folder + "/*.go")
	if err != nil {
		t.Fatal(err)
	}
	fset := token.NewFileSet()
	trees := parseFilesInto(t, fset, slices.DeleteFunc(files, func(file string) bool { return strings.HasSuffix(file, "_test.go") }))
	internal := internalImports(trees)
	pkg, err := doc.NewFromFiles(fset, trees, path.Join(module, folder))
	if err != nil {
		t.Fatal(err)
	}
	if strings.HasPrefix(pkg.Doc, "Package "+pkg.Name+label) {
		return []declaration{{name: pkg.Name, labeled: true}}
	}
	addFuncs := func(prefix string, funcs []*doc.Func) {
		for _, f := range funcs {
			all = append(all, declaration{prefix + f.Name, strings.HasPrefix(f.Doc, f.Name+label), refersTo(f.Decl.Type, internal)})
		}
	}
	prefix := pkg.Name + "."
	addFuncs(prefix, pkg.Funcs)
	for _, v := range pkg.Vars {
		all = append(all, declaration{name: prefix + v.Names[0], labeled: strings.HasPrefix(v.Doc, v.Names[0]+label)})
	}
	for _, typ := range pkg.Types {
		labeled := strings.HasPrefix(typ.Doc, typ.Name+label)
		all = append(all, declaration{name: prefix + typ.Name, labeled: labeled})
		addFuncs(prefix, typ.Funcs)
		if !labeled {
			addFuncs(prefix+typ.Name+".", typ.Methods)
		}
	}
	return all
}

// internalImports returns the names of the internal packages that the files import.
func internalImports(trees []*ast.File) (names []string) {
	for _, tree := range trees {
		for _, spec := range tree.Imports {
			if imported, _ := strconv.Unquote(spec.Path.Value); strings.HasPrefix(imported, module+"/internal/") {
				names = append(names, path.Base(imported))
			}
		}
	}
	return names
}

// refersTo reports whether a signature has a type of one of the packages.
func refersTo(signature *ast.FuncType, packages []string) bool {
	for n := range ast.Preorder(signature) {
		if selector, ok := n.(*ast.SelectorExpr); ok && slices.Contains(packages, selector.X.(*ast.Ident).Name) {
			return true
		}
	}
	return false
}

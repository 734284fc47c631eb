package main

import (
	"cmp"
	"context"
	"embed"
	"errors"
	"fmt"
	"go/format"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/module"
)

// This file is "martinelli new". It copies the embedded directory template into a new directory, with the application's name and
// module path filled in. It writes a go.mod that gets Martinelli from the same source as this command, and installs the Go and
// npm packages.

// templates holds the application, in the directory template. With --no-web, the files in the directory service replace those of
// the same name, and web is left out.
//
//go:embed all:template service
var templates embed.FS

const templatePath = framework + "/codegen/martinelli/template"

// unitFile is the template's systemd unit. It calls the application "app", so that tests can use it unchanged.
const unitFile = "deploy/app.service"

var unitAppName = regexp.MustCompile(`\bapp\b`)

// validName matches names that are valid for a program, a module, a Linux user, a systemd unit and a Docker image.
var validName = regexp.MustCompile(`^[a-z](-?[a-z0-9])*$`)

const maxNameLength = 32

// newCommand creates an application.
type newCommand struct {
	dir, module string
	noWeb       bool
}

func (c *newCommand) run(ctx context.Context, out io.Writer) error {
	dir, err := filepath.Abs(c.dir)
	if err != nil {
		return err
	}

	p := project{dir: dir, name: filepath.Base(dir), out: out}
	if unversioned, _, ok := module.SplitPathVersion(c.module); ok && module.CheckImportPath(c.module) == nil {
		p.name = path.Base(unversioned) // as dev and build name the program
	}

	c.module = cmp.Or(c.module, "example.com/"+p.name)
	if err := c.check(p); err != nil {
		return err
	}

	all, err := c.files(p.name)
	if err != nil {
		return err
	}

	source, err := commandOrigin(ctx)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}

	all["go.mod"] = c.goMod(source, dir)
	if err := all.write(dir); err != nil {
		return err
	}

	fmt.Fprintln(out, "installing packages...")
	err = p.run(ctx, ".", "go", "mod", "tidy")
	if err == nil && !c.noWeb {
		err = p.installFrontend(ctx)
	}

	if err != nil {
		return fmt.Errorf("%w. The files are in %s: fix the cause, and run go mod tidy and go tool martinelli dev there", err, c.dir)
	}

	if source.clone != "" {
		fmt.Fprintln(out, "\ngo.mod names the clone by its path. Before others build the application, run go tool martinelli vendor in it.")
	}

	fmt.Fprintf(out, "\n%s is ready, and its README.md says how to change it. Go to %s, and run:\n\n  go tool martinelli dev\n", p.name, c.dir)
	return nil
}

func (c *newCommand) check(p project) error {
	if !validName.MatchString(p.name) || len(p.name) > maxNameLength {
		return fmt.Errorf("%q is not a valid application name. Begin with a letter, and use up to %d lowercase letters, digits and single hyphens",
			p.name, maxNameLength)
	}
	if err := module.CheckImportPath(c.module); err != nil {
		return fmt.Errorf("%w. Choose another name, or set --module", err)
	}
	if _, _, ok := module.SplitPathVersion(c.module); !ok || strings.Contains(c.module+"/", "/vendor/") || c.module == framework {
		return fmt.Errorf("the module path %q is reserved. Choose another name, or set --module", c.module)
	}

	switch entries, err := os.ReadDir(p.dir); {
	case len(entries) > 0:
		return fmt.Errorf("%s is not empty. Name a new directory", c.dir)
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w. Name a new directory", err)
	case c.noWeb:
		return nil
	}

	return requireNode()
}

// files returns the files of the new application, except go.mod.
func (c *newCommand) files(name string) (files, error) {
	embedded, err := readFiles(templates, "template", "service")
	if err != nil {
		return nil, err
	}

	// The generated lists of names have paths that are relative to the module.
	replacer := strings.NewReplacer(templatePath, c.module, strings.TrimPrefix(templatePath, framework+"/")+"/", "", "APP_NAME", name)
	all := files{}
	for source, text := range embedded {
		folder, file, _ := strings.Cut(source, "/")
		isForFrontend := strings.HasPrefix(file, "web/") || embedded[path.Join("service", file)] != nil
		if folder == "service" && !c.noWeb || folder == "template" && isForFrontend && c.noWeb {
			continue
		}

		text = []byte(replacer.Replace(string(text)))
		if path.Ext(file) == ".go" { // The module's path decides the order of the imports.
			text, err = format.Source(text)
			if err != nil {
				return nil, fmt.Errorf("format %s: %w", file, err)
			}
		}

		all[file] = text
	}

	unit := unitAppName.ReplaceAllLiteral(all[unitFile], []byte(name))
	delete(all, unitFile)
	all["deploy/"+name+".service"] = unit

	return all, nil
}

func (c *newCommand) goMod(source origin, dir string) []byte {
	text := fmt.Appendf(nil, "module %s\n\ngo 1.27.0\n\nrequire %s %s\n\n", c.module, framework, cmp.Or(source.version, "v0.0.0"))
	if source.clone != "" {
		text = fmt.Appendf(text, "replace %s => %s\n\n", framework, modfile.AutoQuote(replacePath(dir, source.clone)))
	}

	tools := []string{"cluster/siloctl", "codegen/grainc", "codegen/martinelli"}
	if !c.noWeb {
		text = append(text, "// Some npm packages contain Go files.\nignore node_modules\n\n"...)
		tools = append(tools, "codegen/wasmc")
	}

	text = append(text, "tool (\n"...)
	for _, tool := range tools {
		text = fmt.Appendf(text, "\t%s/%s\n", framework, tool)
	}

	return append(text, ")\n"...)
}

// replacePath returns the path of the clone for the go.mod in dir. It is relative if the two are siblings, so that they can
// move together.
func replacePath(dir, clone string) string {
	siblingPath := "../" + filepath.Base(clone)
	siblingInfo, _ := os.Stat(filepath.Join(dir, siblingPath))
	cloneInfo, _ := os.Stat(clone)
	if os.SameFile(siblingInfo, cloneInfo) {
		return siblingPath
	}

	return filepath.ToSlash(clone)
}

// origin is where this command came from: a version that the go command has downloaded, or the directory of a clone.
type origin struct{ version, clone string }

func commandOrigin(ctx context.Context) (origin, error) {
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Sum != "" && info.Main.Replace == nil {
		return origin{version: info.Main.Version}, nil
	}
	if _, source, _, _ := runtime.Caller(0); filepath.IsAbs(source) && exists(source) { // false with -trimpath
		return origin{clone: filepath.Join(source, "..", "..", "..")}, nil
	}

	clone, err := project{dir: ".", out: io.Discard}.goOutput(ctx, "list", "-m", "-f", "{{.Dir}}", framework)
	if err != nil || clone == "" {
		return origin{}, errors.New("the clone that this command was built from is not here. Run go run ./codegen/martinelli in that clone")
	}

	return origin{clone: clone}, nil
}

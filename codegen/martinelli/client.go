package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
)

// This file installs the npm package @martinelli/client in an application's web frontend. The package is compiled from the sources
// in the Go module that the application uses, so it always matches the server. new, dev and build call installFrontend. The
// archive's name contains a hash of the sources, so the package is recompiled only when they change.

// clientSources lists the files and directories in cluster/web that the client is compiled from.
var clientSources = []string{"package.json", "tsconfig.json", "tsconfig.build.json", "README.md", "src"}

// compiledArchive matches a dependency on a client that this command has compiled.
var compiledArchive = regexp.MustCompile(`^file:(martinelli-[0-9a-f]{12}\.tgz)$`)

// requireNode returns an error if Node.js or npm is not installed.
func requireNode() error {
	for _, program := range []string{"node", "npm"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("there is no %s. For the page, install Node.js 26 or later. martinelli new --no-web needs none", program)
		}
	}

	return nil
}

// installFrontend runs npm install for the frontend. It then compiles and installs the client, unless package.json already names the
// current archive, or another source.
func (p project) installFrontend(ctx context.Context) error {
	if err := requireNode(); err != nil {
		return err
	}
	if err := p.npmInstall(ctx); err != nil {
		return err
	}

	dependency, err := p.clientDependency()
	if err != nil {
		return err
	}

	old := compiledArchive.FindStringSubmatch(dependency)
	if dependency != "" && old == nil {
		return nil
	}

	// Unlike "go list -m", this downloads the module.
	dir, err := p.goOutput(ctx, "list", "-find", "-f", "{{.Module.Dir}}", framework+"/grains")
	if err != nil || dir == "" { // a vendored module lacks the client, so the archive stays
		return err
	}

	sources, err := readFiles(os.DirFS(filepath.Join(dir, "cluster", "web")), clientSources...)
	if err != nil {
		return err
	}

	archive := fmt.Sprintf("martinelli-%x.tgz", sources.hash()[:6])
	if dependency == "file:"+archive {
		return nil
	}

	fmt.Fprintln(p.out, "compiling @martinelli/client...")
	if err := p.packClient(ctx, sources, archive); err != nil {
		return err
	}
	if err := p.npmInstall(ctx, "./"+archive); err != nil || old == nil {
		return err
	}

	return os.Remove(p.path("web", old[1]))
}

// npmInstall runs npm install, unless there is no package to add and nothing has changed since its last run.
func (p project) npmInstall(ctx context.Context, packages ...string) error {
	stamp := p.path("web", "node_modules", ".martinelli-installed")
	if last, err := os.ReadFile(stamp); err == nil && len(packages) == 0 && bytes.Equal(last, p.npmState()) {
		return nil
	}

	_ = os.Remove(stamp)
	if err := p.run(ctx, "web", "npm", append([]string{"install", "--include=dev", "--no-audit", "--no-fund", "--loglevel=warn"}, packages...)...); err != nil {
		return err
	}

	if exists(p.path("web", "package-lock.json")) { // Otherwise the frontend may belong to an npm workspace, whose files are elsewhere.
		_ = os.WriteFile(stamp, p.npmState(), 0o644) // Without the stamp, the only cost is that npm runs again.
	}

	return nil
}

// npmState returns a hash of the frontend's declared dependencies and of the installed packages. It includes the platform, because
// some packages are platform-specific.
func (p project) npmState() []byte {
	state := files{runtime.GOOS + "/" + runtime.GOARCH: nil}
	for _, name := range []string{"package.json", "package-lock.json", ".npmrc", "node_modules/.package-lock.json"} {
		state[name], _ = os.ReadFile(p.path("web", name)) // it may be missing
	}

	installed, _ := fs.Glob(os.DirFS(p.path("web")), "node_modules/[^.]*/*")
	for _, name := range installed {
		state[name] = nil
	}

	return state.hash()
}

// clientDependency returns the source of the client that package.json specifies, or "".
func (p project) clientDependency() (string, error) {
	text, err := os.ReadFile(p.path("web", "package.json"))
	if err != nil {
		return "", err
	}

	var manifest struct{ Dependencies map[string]string }
	err = json.Unmarshal(text, &manifest)
	return manifest.Dependencies["@martinelli/client"], err
}

// packClient compiles the client with the frontend's own TypeScript, and packs it as web/archive. It does not type-check, so it
// needs none of the client's optional dependencies.
func (p project) packClient(ctx context.Context, sources files, archive string) error {
	const scratch = "web/.client" // inside web, so that the frontend's node_modules is found
	if err := errors.Join(os.RemoveAll(p.path(scratch)), sources.write(p.path(scratch))); err != nil {
		return err
	}
	defer os.RemoveAll(p.path(scratch))

	if err := p.run(ctx, scratch, "node", "../node_modules/typescript/bin/tsc", "-p", "tsconfig.build.json", "--noCheck"); err != nil {
		return err
	}

	pack := p.command(ctx, scratch, "npm", "pack", "--ignore-scripts", "--loglevel=warn")
	pack.Stdout = nil
	name, err := pack.Output()
	if err != nil {
		return fmt.Errorf("npm pack: %w", err)
	}

	return os.Rename(p.path(scratch, strings.TrimSpace(string(name))), p.path("web", archive))
}

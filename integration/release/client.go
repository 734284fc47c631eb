package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/martinelli-go/martinelli/integration/internal/child"
)

const web = "cluster/web"

// packClient writes the npm package, with the tools that make web-tools has installed, and returns its file.
func (r *release) packClient(ctx context.Context) (tarball string, _ error) {
	dir := filepath.Join(r.tree, web)
	version := strings.TrimPrefix(r.version, "v")
	err := errors.Join(
		os.Symlink(filepath.Join(r.checkout, web, "node_modules"), filepath.Join(dir, "node_modules")),
		copyFile(filepath.Join(r.tree, "LICENSE"), filepath.Join(dir, "LICENSE")),
	)
	if err != nil {
		return "", err
	}

	for _, args := range [][]string{{"pkg", "set", "version=" + version}, {"pack", "--pack-destination", r.out}} {
		if _, err := child.Run(ctx, dir, "npm", args...); err != nil {
			return "", err
		}
	}

	tarball = filepath.Join(r.out, "martinelli-client-"+version+".tgz")
	listed, err := child.Run(ctx, dir, "tar", "-tzf", tarball)
	if err != nil {
		return "", err
	}

	manifest, err := os.ReadFile(filepath.Join(dir, "package.json"))
	if err != nil {
		return "", err
	}

	return tarball, checkExports(string(manifest), listed.Output)
}

var exported = regexp.MustCompile(`"\./(dist/[^"]+)"`)

// checkExports compares a package.json with the files of its tarball, one a line.
func checkExports(manifest, files string) error {
	for _, match := range exported.FindAllStringSubmatch(manifest, -1) {
		if !strings.Contains(files, "package/"+match[1]+"\n") {
			return fmt.Errorf("the npm package exports %s, and lacks that file", match[1])
		}
	}

	return nil
}

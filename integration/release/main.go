// Command release checks and builds what a tag would publish. "make release" runs it. It publishes nothing, and writes:
//
//	proxy/                         the Go modules, for GOPROXY=file://…/proxy
//	martinelli-client-VERSION.tgz  the npm package
//	commit/                        go.mod and go.sum of the further modules, as their tags must have them
//
// In the checkout, the further modules take the main one from a replace line. With that, "go install" refuses them, and users
// get a requirement of a version that does not exist. So the published ones require the release instead.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// release is one version of a checkout.
type release struct {
	checkout, version, out string
	// tree is a copy of the files that git does not ignore.
	tree string
}

func main() {
	version := flag.String("version", "", "the `tag`, such as v0.2.0 (default: the version in cluster/web/package.json)")
	out := flag.String("o", "bin/release", "a `directory` that does not exist yet")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx, *version, *out)
	stop()

	if err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, version, out string) (err error) {
	r := &release{version: version}
	r.checkout, err = report.ModuleRoot()
	if err != nil {
		return err
	}

	if r.version == "" {
		var manifest struct{ Version string }
		if err := readJSON(filepath.Join(r.checkout, web, "package.json"), &manifest); err != nil {
			return err
		}
		r.version = "v" + manifest.Version
	}

	if err := checkVersion(r.version); err != nil {
		return err
	}

	r.out, err = filepath.Abs(out)
	if err != nil {
		return err
	}
	if _, err := os.Stat(r.out); err == nil {
		return fmt.Errorf("%s exists. Remove it, or name another directory", out)
	}

	r.tree, err = os.MkdirTemp("", "release")
	if err != nil {
		return err
	}
	defer os.RemoveAll(r.tree)

	dirs, err := r.copyTree(ctx)
	if err != nil {
		return err
	}
	if err := r.writeModules(dirs); err != nil {
		return err
	}
	if err := r.checkModules(ctx, dirs); err != nil {
		return err
	}

	tarball, err := r.packClient(ctx)
	if err != nil {
		return err
	}

	return r.printSteps(ctx, dirs, tarball)
}

// copyTree returns the directories of the further modules for users.
func (r *release) copyTree(ctx context.Context) (dirs []string, _ error) {
	listed, err := child.Run(ctx, r.checkout, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--deduplicate")
	if err != nil {
		return nil, err
	}

	for name := range strings.SplitSeq(strings.TrimSuffix(listed.Output, "\x00"), "\x00") {
		if info, err := os.Lstat(filepath.Join(r.checkout, name)); err != nil || !info.Mode().IsRegular() {
			continue // it is removed, or Go leaves it out too
		}
		if err := copyFile(filepath.Join(r.checkout, name), filepath.Join(r.tree, name)); err != nil {
			return nil, err
		}

		dir, isModule := strings.CutSuffix(name, "/go.mod")
		if isModule && !strings.HasPrefix(dir, "integration/") && !strings.HasPrefix(dir, "samples/") {
			dirs = append(dirs, dir)
		}
	}

	return dirs, nil
}

func (r *release) printSteps(ctx context.Context, dirs []string, tarball string) error {
	status, err := child.Run(ctx, r.checkout, "git", "status", "--porcelain")
	if err != nil {
		return err
	}

	if status.Output != "" {
		fmt.Println("The archives contain changes that are not committed. Commit them before you tag.")
	}

	tags := []string{r.version}
	for _, dir := range dirs {
		tags = append(tags, dir+"/"+r.version)
	}

	fmt.Printf(`%[1]s has %[2]s. To publish it:
  1. Copy %[1]s/commit/ over the checkout, and commit that on a branch of its own.
  2. Give that commit these tags, and push them: %[3]s
  3. npm publish --access public %[4]s
`, r.out, r.version, strings.Join(tags, " "), tarball)

	return nil
}

func readJSON(file string, into any) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

func copyFile(from, to string) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return writeFile(to, text)
}

func writeFile(file string, text []byte) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return os.WriteFile(file, text, 0o644)
}

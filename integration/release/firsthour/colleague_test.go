//go:build unix

package firsthour

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
)

// A colleague has the application's repository, and no clone of Martinelli.
func TestAColleagueBuildsIt(t *testing.T) {
	s := newShell(t)
	home := t.TempDir()
	clone := filepath.Join(home, "martinelli")
	original := filepath.Join(home, "shop")
	app := filepath.Join(t.TempDir(), "shop")
	s.commitAll(clone + ".git")
	s.run("git", "clone", "--quiet", clone+".git", clone)
	s.dir = clone
	s.run("go", "run", "./codegen/martinelli", "new", original)
	s.dir = original
	s.run("go", "tool", "martinelli", "vendor")
	repository := filepath.Join(t.TempDir(), "shop.git")
	s.commitAll(repository)
	s.dir = filepath.Dir(app)
	require.NoError(t, os.RemoveAll(home))

	// Both builds use one path, because Go would compile Martinelli again at another.
	t.Log("docker build .")
	s.run("git", "clone", "--quiet", repository, app)
	s.dir = app
	require.Contains(t, s.run(followDockerfile(s), "help"), "BACKUPS")

	t.Log("a fresh clone")
	s.dir = filepath.Dir(app)
	require.NoError(t, os.RemoveAll(app))
	s.run("git", "clone", "--quiet", repository, app)
	s.dir = app
	s.run("go", "tool", "martinelli", "build")
	require.Len(t, s.glob("web/dist/assets/node-*.wasm.br"), 1)
	s.run("go", "test", "-vet=off", "./...")
	s.run("go", "mod", "tidy")
	require.Empty(t, s.run("git", "status", "--porcelain"))
	require.FileExists(t, s.run("go", "list", "-m", "-f", "{{.Dir}}/docs/server.md", module))

	t.Log("a second package under dev")
	addr := porttest.Addr(t)
	dev := s.start("go", "tool", "martinelli", "dev", "--http", addr)
	dev.says("the offline node is ready")
	const name = "a-variable-of-the-second-package"
	hasVariable := func() bool {
		nodes := s.glob("web/node_modules/.vite/martinelli/serve-*/main.wasm")
		return strings.Contains(s.read(nodes[len(nodes)-1]), name)
	}
	require.False(t, hasVariable())
	require.NoError(t, os.Mkdir(filepath.Join(app, "tags"), 0o700))
	source := "package tags\n\nimport \"" + module + "/grains/variable\"\n\nvar Tags = variable.Set[string](\"" + name + "\")\n"
	require.NoError(t, os.WriteFile(filepath.Join(app, "tags", "tags.go"), []byte(source), 0o600))
	dev.says("the offline node is ready")
	require.True(t, hasVariable())

	t.Log("a new method, with a new type")
	node := shared.FindString(s.read(".martinelli/status.json"))
	s.edit("list/list.go", "type Janitor interface {", `type Tally struct{ Left []float64 }

func (j *janitor) Count(context.Context, string, Item) (Tally, error) { return Tally{}, nil }

type Janitor interface {
	Count(ctx context.Context, label string, like Item) (Tally, error)`)
	dev.says("ready after")
	require.Contains(t, s.read("list/grain_gen.go"), "methodJanitorCount")
	require.Contains(t, s.read(".martinelli/status.json"), node)
	require.NotEmpty(t, node)
	require.NoError(t, dev.end(os.Interrupt))
}

// shared matches the hash by which the Vite plugin decides whether to build the offline node.
var shared = regexp.MustCompile(`"shared":"\w+"`)

// commitAll makes a bare repository with one commit, which has what git does not ignore in the shell's directory.
func (s *shell) commitAll(repository string) {
	s.run("git", "init", "--quiet", "--bare", repository)
	git := []string{"--git-dir", repository, "--work-tree", ".", "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgSign=false"}
	s.run("git", append(git, "add", "--all")...)
	s.run("git", append(git, "commit", "--quiet", "--message", "All")...)
}

// followDockerfile removes what .dockerignore names, and runs the commands of the Dockerfile. It returns the path of the image's
// program. The image's directories /out and /martinelli are temporary ones, and the second is empty, as without --build-context.
func followDockerfile(s *shell) string {
	for _, pattern := range strings.Fields(s.read(".dockerignore")) {
		for _, ignored := range s.glob(pattern) {
			require.NoError(s.t, os.RemoveAll(ignored))
		}
	}

	root := s.t.TempDir()
	inRoot := strings.NewReplacer(" /out/", " "+root+"/out/", " /martinelli/", " "+root+"/martinelli/")
	dockerfile := strings.ReplaceAll(s.read("Dockerfile"), "\\\n", "")
	for _, run := range regexp.MustCompile(`(?m)^RUN(?: +--mount=\S+)* +(.*)`).FindAllStringSubmatch(dockerfile, -1) {
		s.run("env", "CGO_ENABLED=0", "sh", "-c", inRoot.Replace(run[1]))
	}

	copies := regexp.MustCompile(`(?m)^COPY --from=build .*?(/out/\S+) `).FindAllStringSubmatch(dockerfile, -1)
	require.NotEmpty(s.t, copies)

	for _, copied := range copies {
		_, err := os.Stat(root + copied[1])
		require.NoError(s.t, err)
	}

	return root + copies[0][1]
}

package integration

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const module = "github.com/martinelli-go/martinelli/"

// house lists the packages from the ground floor up: a package may import those before it in the list,
// and no others of the module. The comment of each says what it is for.
var house = []struct {
	path string
	not  []string // packages before it that it must not reach, directly or otherwise
	wasm bool     // applications import it: it must build for the browser
}{
	{path: "cluster/machine/faults", wasm: true}, // switches for tests
	{path: "cluster/machine/tuning", wasm: true},
	// Applications import these.
	{path: "crdt/internal/seeds"}, // for tests
	{path: "crdt/internal/order", wasm: true},
	{path: "crdt/meter", wasm: true},
	{path: "actor/backoff", wasm: true},
	{path: "crdt/decodetest"}, // for tests
	{path: "crdt", wasm: true},
	{path: "crdt/flow", wasm: true},
	{path: "crdt/crdttest"}, // for tests: testify comes with it
	{path: "grains/wire", wasm: true},
	{path: "grains/wire/transcode", wasm: true},
	{path: "grains/wire/messagejson", wasm: true},
	{path: "grains", wasm: true},
	{path: "grains/grpcgrain"},
	{path: "grains/files/seam", wasm: true},
	{path: "grains/files/internal/host"},
	{path: "grains/files", wasm: true},
	{path: "grains/state", wasm: true},
	{path: "grains/statetest"}, // for tests: testify comes with it
	{path: "grains/state/natskv"},
	{path: "grains/stream", wasm: true},
	{path: "grains/stream/natsstream"},
	{path: "grains/variable", wasm: true},
	{path: "grains/presence", wasm: true},
	{path: "txn/internal/limiter", wasm: true},
	{path: "txn", wasm: true},
	{path: "grains/dataflow/record", wasm: true},
	{path: "grains/dataflow", wasm: true},
	{path: "grains/dataflow/follow", wasm: true},
	{path: "grains/variable/copies", wasm: true},
	{path: "grains/query/eval", wasm: true},
	{path: "grains/query", wasm: true},
	{path: "grains/rules", wasm: true},
	// Machines: no I/O, no clock, no goroutine.
	{path: "cluster/machine", wasm: true},
	{path: "cluster/machine/sim"},    // for tests
	{path: "cluster/machine/omit"},   // for tests
	{path: "cluster/machine/causal"}, // for tests
	{path: "cluster/overlay/tree", wasm: true},
	{path: "cluster/overlay", wasm: true},
	{path: "cluster/overlay/overlaytest"}, // for tests
	{path: "cluster/internal/spanning", wasm: true},
	{path: "cluster/overlay/deltasync", wasm: true},
	{path: "cluster/keymap", wasm: true},
	{path: "cluster/keysort", wasm: true},
	{path: "cluster/internal/idle", wasm: true}, // no machine: the holder of views names it
	{path: "cluster/internal/cron"},
	{path: "cluster/internal/trouble", not: []string{"grains/wire"}},
	{path: "cluster/internal/quota"},
	{path: "cluster/view", wasm: true},
	{path: "cluster/replica", wasm: true},
	{path: "txn/commit", wasm: true},
	{path: "cluster/internal/schema"},
	{path: "cluster/internal/builds"},
	{path: "cluster/internal/history", wasm: true},
	{path: "cluster/internal/region"},
	{path: "cluster/internal/grant", wasm: true},
	{path: "cluster/internal/grant/signing", wasm: true},
	{path: "cluster/internal/friend", wasm: true},
	{path: "cluster/device", wasm: true},
	// Sessions and the edge. They build for the browser, and reach nothing of a silo.
	{path: "cluster/session", wasm: true},
	{path: "cluster/session/peering", wasm: true},
	{path: "cluster/remote/protocol", wasm: true},
	{path: "cluster/internal/calling", wasm: true},
	{path: "cluster/internal/front", wasm: true},
	{path: "cluster/remote", wasm: true},
	{path: "cluster/mirror/exchange", wasm: true},
	{path: "cluster/mirror", wasm: true},
	{path: "cluster/edge/internal/script", wasm: true},
	{path: "cluster/edge/qr", wasm: true},
	{path: "cluster/edge/store", wasm: true},
	{path: "cluster/edge/internal/peer", wasm: true},
	{path: "cluster/internal/derive", wasm: true},
	{path: "cluster/edge/internal/embedded", wasm: true},
	{path: "cluster/edge/internal/circle", wasm: true},
	{path: "cluster/edge", wasm: true},
	{path: "cluster/edge/worker", wasm: true},
	{path: "cluster/edge/friends", wasm: true},
	// Engines.
	{path: "cluster/machine/replay/internal/patch"},
	{path: "cluster/machine/replay/internal/toolexec"},
	{path: "cluster/machine/replay"}, // for tests
	{path: "actor/certtest"},         // for tests
	{path: "actor/porttest"},         // for tests
	{path: "actor/dial"},
	{path: "actor"},
	{path: "cluster/overlay/host"},
	{path: "cluster/live", not: []string{"actor", "grains/wire"}},
	{path: "grains/stream/natsserver"},
	{path: "cluster/charset", not: []string{"actor", "grains/wire"}},
	{path: "cluster/discovery", not: []string{"actor", "grains/wire"}},
	{path: "cluster/mesh/internal/seam"},
	{path: "cluster/mesh/internal/spread"},
	{path: "cluster/mesh", not: []string{"actor"}},
	{path: "cluster/mesh/meshtest"}, // for tests
	{path: "cluster/internal/osfile", not: []string{"actor", "grains/wire"}},
	{path: "cluster/backup", not: []string{"actor"}},
	{path: "cluster/link"},
	{path: "cluster/disk", not: []string{"actor", "grains/wire"}},
	{path: "cluster/disk/pebblefs", not: []string{"actor", "grains/wire"}},
	{path: "grains/state/local", not: []string{"actor", "cluster/link"}},
	{path: "cluster/consensus", not: []string{"actor", "grains/wire"}},
	{path: "grains/telemetry", not: []string{"actor", "cluster/link"}},
	{path: "grains/host"},
	{path: "grains/variable/host", not: []string{"actor", "cluster/link"}},
	{path: "grains/dataflow/host", not: []string{"actor", "cluster/link"}},
	{path: "txn/host"},
	{path: "cluster/internal/backfill"},
	{path: "cluster/internal/activity"},
	{path: "cluster/internal/records"},
	{path: "cluster/internal/builtin"},
	{path: "cluster/internal/guard"},
	{path: "cluster/internal/conceal"},
	{path: "cluster/internal/logins"},
	{path: "cluster/engine"},
	{path: "cluster/internal/idempotency"},
	{path: "cluster/gateway"},
	{path: "cluster/internal/api"},
	{path: "cluster"},
	{path: "cluster/internal/files/decode"},
	{path: "cluster/internal/files"},
	{path: "cluster/internal/deadletter"},
	{path: "cluster/internal/survivors", not: []string{"actor"}},
	{path: "cluster/reminder"},
	// The parts of a silo.
	{path: "cluster/internal/findings"},
	{path: "cluster/silo/internal/address"},
	{path: "cluster/silo/internal/sparse"},
	{path: "cluster/silo/internal/lifetime"},
	{path: "cluster/silo/internal/health"},
	{path: "cluster/silo/internal/disks"},
	{path: "cluster/silo/internal/ledgerdb"},
	{path: "cluster/silo/internal/identity"},
	{path: "cluster/silo/internal/versions"},
	{path: "cluster/silo/internal/membership"},
	{path: "cluster/silo/internal/epochs"},
	{path: "cluster/silo/internal/stamps"},
	{path: "cluster/silo/internal/ledgers"},
	{path: "cluster/silo/internal/schemas"},
	{path: "cluster/silo/internal/restore"},
	{path: "cluster/silo/internal/bootstrap"},
	{path: "cluster/silo/internal/access"},
	{path: "cluster/silo/internal/files"},
	{path: "cluster/silo/internal/backups"},
	{path: "cluster/silo/internal/feeds"},
	{path: "cluster/silo/internal/rights"},
	{path: "cluster/silo/internal/recovery"},
	{path: "cluster/silo/internal/balance"},
	{path: "cluster/silo/internal/attract"},
	{path: "cluster/silo/internal/bodies"},
	{path: "cluster/silo/internal/undeclared"},
	{path: "cluster/silo/internal/streams"},
	{path: "cluster/silo/internal/indexes"},
	{path: "cluster/silo/internal/regions"},
	{path: "cluster/silo/internal/hosts"},
	{path: "cluster/silo/internal/requests"},
	{path: "cluster/silo/internal/edges"},
	{path: "cluster/silo/internal/deletions"},
	{path: "cluster/silo/internal/operations"},
	{path: "cluster/silo/internal/reports"},
	{path: "cluster/silo/internal/dashboard"},
	{path: "cluster/silo/internal/staff"},
	// Roots.
	{path: "cluster/silo"},
	{path: "cluster/silo/partial"}, // for simulations
	{path: "grains/graintest"},
	{path: "grains/graintest/purse"}, // for its tests
	{path: "cluster/login/logintest"},
	{path: "cluster/login/internal/accounts"},
	{path: "cluster/login/internal/desks"},
	{path: "cluster/login"},
	{path: "cluster/app/internal/page"},
	{path: "cluster/app/internal/backups"},
	{path: "cluster/app"},
	{path: "cluster/siloctl"},
	// The generator and the samples stand beside each other.
	{path: "codegen/internal/load", not: []string{"actor", "cluster"}},
	{path: "codegen/internal/lock", not: []string{"actor", "cluster"}},
	{path: "codegen/internal/check", not: []string{"actor", "cluster"}},
	{path: "codegen/internal/emit", not: []string{"actor", "cluster"}},
	{path: "codegen/internal/client", not: []string{"actor", "cluster"}},
	{path: "codegen/internal/roundtrip"}, // for tests
	{path: "codegen/grainc", not: []string{"actor", "cluster"}},
	{path: "codegen/wasm", not: []string{"actor", "cluster", "grains"}},
	{path: "codegen/wasmc"},
	{path: "codegen/martinelli/internal/process"},
	{path: "codegen/martinelli"},
	{path: "codegen/martinelli/template/list", wasm: true},
	{path: "codegen/martinelli/template"},
	{path: "codegen/martinelli/service"},
	{path: "codegen/internal/formatc"},
	{path: "samples/browser"},
	{path: "samples/hello"},
	{path: "samples/deploy"},
	{path: "samples/bank"},
	{path: "samples/bank/cmd/bank"},
	{path: "samples/adcounter"},
	{path: "samples/adcounter/experiment"},
	{path: "samples/adcounter/internal/crowd"},
	{path: "samples/adcounter/cmd/adcounter"},
	{path: "samples/comments"},
	{path: "samples/comments/cmd/comments"},
	{path: "samples/comments/cmd/demo"},
	{path: "samples/workflows"},
	{path: "samples/chirper"},
	{path: "samples/protoactor"},
	{path: "samples/chat"},
	{path: "samples/chat/cmd/chat"},
	{path: "samples/board/internal/v1"},
	{path: "samples/board", wasm: true},
	{path: "samples/board/cmd/board"},
	{path: "samples/rental/org", wasm: true},
	{path: "samples/rental/equipment", wasm: true},
	{path: "samples/rental"},
	{path: "samples/rental/cmd/demo"},
	{path: "samples/wine/internal/table", not: []string{"grains", "cluster"}},
	{path: "samples/wine/internal/catalogue", not: []string{"grains", "cluster"}},
	{path: "samples/wine/internal/label", not: []string{"grains", "cluster"}},
	{path: "samples/wine/internal/walk", not: []string{"grains", "cluster"}},
	{path: "samples/wine", wasm: true},
	{path: "samples/wine/internal/payment", not: []string{"grains", "cluster"}},
	{path: "samples/wine/checkout"},
	{path: "samples/wine/internal/shopper", wasm: true},
	{path: "samples/wine/internal/site"},
	{path: "samples/wine/cmd/codes", wasm: true},
	{path: "samples/wine/cmd/page", wasm: true},
	{path: "samples/wine/cmd/wine"},
	{path: "integration/bank"},
	{path: "integration/internal/causes"},
	{path: "integration/suites/shrinking"},
	{path: "integration/suites/scaledown"},
	{path: "integration/suites/laggingsilos"},
	{path: "integration/suites/churn"},
	{path: "integration/suites/failover"},
	{path: "integration/suites/handover"},
	{path: "integration/suites/contexts"},
	{path: "integration/suites/atomicity"},
	{path: "integration/suites/references"},
	{path: "integration/suites/references/shops"},
	{path: "integration/suites/features"},
	{path: "integration/suites/background"},
	{path: "integration/suites/hooks"},
	{path: "integration/suites/pipelining"},
	{path: "integration/suites/placement"},
	{path: "integration/suites/ordered"},
	{path: "integration/suites/latency"},
	{path: "integration/suites/lifecycle"},
	{path: "integration/suites/scheduling"},
	{path: "integration/suites/location"},
	{path: "integration/suites/location/regenerated"},
	{path: "integration/suites/location/server"},
	{path: "integration"},
	{path: "integration/suites/core"},
	{path: "integration/docs"},
	{path: "integration/internal/stats"},
	{path: "integration/internal/child"},
	{path: "integration/internal/report"},
	{path: "integration/internal/rig"},
	{path: "integration/bench/internal/chart"},
	{path: "integration/bench/internal/delay"},
	{path: "integration/internal/baddisk"},
	{path: "integration/bench/internal/synccount"},
	{path: "integration/bench/internal/capacity"},
	{path: "integration/bench/internal/trial"},
	{path: "integration/bench/experiments"},
	{path: "integration/bench/internal/scale/member"},
	{path: "integration/bench/internal/scale"},
	{path: "integration/search/omissions"},
	{path: "integration/suites/sagas"},
	{path: "integration/suites/colocation"},
	{path: "integration/suites/regions/builds/base"},
	{path: "integration/suites/regions/builds/cents"},
	{path: "integration/suites/regions/builds/stock"},
	{path: "integration/suites/regions"},
	{path: "integration/suites/operators"},
	{path: "integration/suites/sessions"},
	{path: "integration/suites/decoders"},
	{path: "integration/suites/devices"},
	{path: "integration/suites/permissions"},
	{path: "integration/suites/access"},
	{path: "integration/suites/queries"},
	{path: "integration/internal/trips", wasm: true},
	{path: "integration/internal/web", wasm: true},
	{path: "integration/internal/web/site"},
	{path: "integration/internal/web/editors"},
	{path: "integration/internal/vault"},
	{path: "integration/internal/orders/pb"},
	{path: "integration/internal/orders"},
	{path: "integration/suites/streams"},
	{path: "integration/bench/internal/encoders/mixed"},
	{path: "integration/bench/internal/encoders/parcel"},
	{path: "integration/bench/internal/encoders"},
	{path: "integration/internal/releases"},
	{path: "integration/compat"},
	{path: "integration/release"},
	{path: "integration/release/firsthour"},
	{path: "integration/suites/compilesize"},
	{path: "integration/suites/filestorage/callers"},
	{path: "integration/suites/filestorage"},
	{path: "integration/suites/dashboard"},
	{path: "integration/internal/web/server"},
	{path: "integration/suites/simulatedtime"},
	{path: "integration/suites/health"},
	{path: "integration/internal/inbox"},
	{path: "integration/release/upgrade/v1"},
	{path: "integration/release/upgrade/v2"},
	{path: "integration/release/upgrade/revoking"},
	{path: "integration/release/upgrade"},
	{path: "integration/internal/board"},
	{path: "integration/internal/board/v1"},
	{path: "integration/internal/board/v2"},
	{path: "integration/internal/board/v3"},
	{path: "integration/suites/migrations"},
	{path: "integration/search/pairs/internal/bank"},
	{path: "integration/internal/club/v1"},
	{path: "integration/internal/club/v2"},
	{path: "integration/search/pairs"},
	{path: "integration/life/internal/probe"},
	{path: "integration/life/internal/shop"},
	{path: "integration/life/internal/club/v1"},
	{path: "integration/life/internal/club/v2"},
	{path: "integration/life/internal/club/wrong"},
	{path: "integration/life"},
	{path: "integration/suites/mixedviews/first"},
	{path: "integration/suites/mixedviews/second"},
	{path: "integration/suites/mixedviews"},
	{path: "integration/suites/mixedfields/before"},
	{path: "integration/suites/mixedfields/after"},
	{path: "integration/suites/mixedfields"},
	{path: "integration/suites/merging/later"},
	{path: "integration/suites/merging/whole"},
	{path: "integration/suites/merging"},
	{path: "integration/suites/ownwrites"},
	{path: "integration/suites/behavior"},
	{path: "integration/suites/lastwriter"},
	{path: "integration/suites/backfill"},
	{path: "integration/bench/internal/change"},
	{path: "integration/bench/internal/churn"},
	{path: "integration/bench/internal/scaledown"},
	{path: "integration/bench/internal/compile"},
	{path: "integration/bench/internal/lists"},
	{path: "integration/bench/internal/fair/server"},
	{path: "integration/bench/internal/fair"},
	{path: "integration/bench/crdt"},
	{path: "integration/bench/flow"},
	{path: "integration/bench/internal/flowcluster/graphs"},
	{path: "integration/bench/internal/flowcluster"},
	{path: "integration/bench/internal/grains/clocks"},
	{path: "integration/bench/internal/grains"},
	{path: "integration/bench/internal/growth/things"},
	{path: "integration/bench/internal/growth"},
	{path: "integration/bench/internal/regions/tallies"},
	{path: "integration/bench/internal/regions"},
	{path: "integration/bench/sync"},
	{path: "integration/bench/internal/edge/things"},
	{path: "integration/bench/edge/page", wasm: true},
	{path: "integration/bench/internal/edge"},
	{path: "integration/bench/internal/web"},
	{path: "integration/bench/internal/text/trace", wasm: true},
	{path: "integration/bench/internal/text/papers"},
	{path: "integration/bench/internal/text/replay", wasm: true},
	{path: "integration/bench/internal/text"},
	{path: "integration/bench/internal/dashboard"},
	{path: "integration/bench/internal/dev"},
	{path: "integration/bench/internal/files"},
	{path: "integration/bench/internal/channels"},
	{path: "integration/bench/clients"},
	{path: "integration/bench/internal/pokes"},
	{path: "integration/internal/shop"},
	{path: "integration/internal/errands"},
	{path: "integration/bench/internal/shopsilo"},
	{path: "integration/bench/internal/uneven"},
	{path: "integration/bench"},
	{path: "integration/internal/listappend"},
	{path: "integration/search/chaos/internal/lists"},
	{path: "integration/internal/register"},
	{path: "integration/internal/tally"},
	{path: "integration/search/chaos"},
	{path: "integration/search/programs/internal/program", not: []string{"grains/wire"}},
	{path: "integration/search/programs/internal/model", not: []string{"grains/wire"}},
	{path: "integration/search/programs/internal/interpreter"},
	{path: "integration/search/programs"},
	{path: "integration/simulate/internal/plan"},
	{path: "integration/simulate/internal/app"},
	{path: "integration/simulate/internal/growth"},
	{path: "integration/simulate/internal/workflows"},
	{path: "integration/simulate/internal/workflows/second"},
	{path: "integration/simulate/internal/catalog/first"},
	{path: "integration/simulate/internal/catalog/second"},
	{path: "integration/simulate/internal/catalog/branch"},
	{path: "integration/simulate/internal/trace"},
	{path: "integration/simulate/internal/model"},
	{path: "integration/simulate/internal/world"},
	{path: "integration/simulate/internal/engine"},
	{path: "integration/simulate/internal/linked"},
	{path: "integration/simulate/internal/regions"},
	{path: "integration/simulate/internal/ledgers/bank"},
	{path: "integration/simulate/internal/ledgers"},
	{path: "integration/simulate/internal/erasure/profiles"},
	{path: "integration/simulate/internal/erasure/silos"},
	{path: "integration/simulate/internal/erasure/protocol"},
	{path: "integration/simulate/internal/erasure"},
	{path: "integration/simulate"},
}

// soleImporters names the packages that alone may import a library, tests and benchmarks apart.
var soleImporters = map[string][]string{
	"github.com/asynkron/protoactor-go": {"actor", "integration/bench", "samples/protoactor"},
	"google.golang.org/grpc": {
		"integration/bench",
		"grains/grpcgrain",
		"integration/internal/orders",
		"integration/internal/orders/pb",
		"integration/life/internal/shop",
	},
	"github.com/hashicorp/raft":     {"cluster/consensus", "integration/bench/internal/grains"},
	"github.com/hashicorp/raft-wal": {"cluster/consensus", "integration/bench/internal/grains"},
	"github.com/cockroachdb/pebble/v2": {
		"cluster/disk", "cluster/disk/pebblefs", "grains/variable/host", "cluster/silo", "cluster/silo/internal/disks", "cluster/silo/internal/ledgerdb",
		"grains/state/local", "integration/bench/internal/grains", "integration/life", "cluster/silo/partial",
		"integration/simulate/internal/engine", "integration/simulate/internal/linked",
	},
	"github.com/nats-io": {
		"cluster/discovery",
		"grains/state/natskv",
		"grains/stream/natsstream",
		"grains/stream/natsserver",
		"integration/bench/internal/grains",
	},
	"github.com/prometheus": {"cluster/silo"},
	"go.opentelemetry.io":   {"grains/telemetry"},
	"gonum.org/v1/plot": {
		"samples/adcounter/cmd/adcounter",
		"samples/comments/cmd/demo",
		"integration/bench/experiments",
		"integration/bench/internal/chart",
	},
	"github.com/coder/websocket":    {"cluster/session", "cluster/internal/api"},
	"github.com/coreos/go-oidc":     {"cluster/login"},
	"github.com/andybalholm/brotli": {"codegen/wasm", "codegen/wasmc"},
	"go.etcd.io/bbolt":              {"cluster/edge/store"},
	"github.com/robfig/cron":        {},
	"time/tzdata":                   {"cluster/internal/cron"},
	"github.com/wlynxg/chardet":     {"samples/wine/internal/table"},
}

type listed struct {
	ImportPath string
	Name       string
	Doc        string // the first sentence of the package comment
	GoFiles    []string
	Imports    []string
	Deps       []string

	TestGoFiles, TestImports, XTestImports []string
}

func list(t *testing.T, env ...string) map[string]listed {
	t.Helper()

	cmd := exec.Command("go", "list", "-e", "-deps=false", "-json=ImportPath,Name,Doc,GoFiles,Imports,Deps,TestGoFiles,TestImports,XTestImports", "../...")
	cmd.Env = append(os.Environ(), env...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	require.NoError(t, err)

	all := map[string]listed{}
	for d := json.NewDecoder(strings.NewReader(string(out))); ; {
		var l listed
		err := d.Decode(&l)
		if errors.Is(err, io.EOF) {
			return all
		}

		require.NoError(t, err)
		all[strings.TrimPrefix(l.ImportPath, module)] = l
	}
}

func TestImportsPointDown(t *testing.T) {
	t.Parallel()

	packages := list(t)
	stands := map[string]int{}
	for i, p := range house {
		stands[p.path] = i
	}

	for path := range packages {
		if !strings.Contains(path, "testdata") {
			require.Contains(t, stands, path, "a package that the table of this test does not name: add it there")
		}
	}

	for i, p := range house {
		l, ok := packages[p.path]
		if !ok {
			continue
		}

		for _, imported := range l.Imports {
			if rest, ours := strings.CutPrefix(imported, module); ours {
				require.Less(t, stands[rest], i, "%s imports %s, which does not stand before it", p.path, rest)
			}
		}

		for _, dep := range l.Deps {
			require.False(t, strings.HasPrefix(dep, "github.com/nats-io/nats-server/") && p.path != "grains/stream/natsserver" &&
				p.path != "samples/chat/cmd/chat" && !strings.HasPrefix(p.path, "integration/"), "%s compiles the server of NATS", p.path)
			rest, ours := strings.CutPrefix(dep, module)
			require.False(t, ours && slices.Contains(p.not, rest), "%s reaches %s", p.path, rest)
		}

		for _, imported := range l.Imports {
			for library, importers := range soleImporters {
				if imported == library || strings.HasPrefix(imported, library+"/") {
					require.Contains(t, importers, p.path, "%s imports %s", p.path, imported)
				}
			}
		}
	}
}

// What applications import must build for the browser, where there are no sockets and no files: nothing
// that reaches for them may creep in.
func TestWhatTheBrowserMayHave(t *testing.T) {
	t.Parallel()
	packages := list(t, "GOOS=js", "GOARCH=wasm")
	for _, p := range house {
		if !p.wasm {
			continue
		}

		for _, dep := range packages[p.path].Deps {
			for _, heavy := range []string{
				"net", "net/http", "os/exec", "time/tzdata", "google.golang.org/grpc",
				"github.com/asynkron/protoactor-go/actor", "github.com/cockroachdb/pebble/v2", "github.com/hashicorp/raft",
			} {
				require.NotEqual(t, heavy, dep, "%s reaches %s", p.path, dep)
			}
		}
	}
}

// A program links gRPC or protobuf's JSON only if its own grains ask for them. No silo, client or tool does.
func TestNothingElseLinksGRPC(t *testing.T) {
	t.Parallel()
	optional := []string{"google.golang.org/grpc", "connectrpc.com/", "google.golang.org/protobuf/encoding/protojson"}

	packages := list(t)
	require.Contains(t, packages["grains/grpcgrain"].Deps, "google.golang.org/grpc/status")

	for path, l := range packages {
		if path == "grains/grpcgrain" || path == "grains/wire/messagejson" || strings.HasPrefix(path, "integration/") {
			continue
		}

		for _, dep := range l.Deps {
			isOptional := slices.ContainsFunc(optional, func(prefix string) bool { return strings.HasPrefix(dep, prefix) })
			require.False(t, isOptional, "%s links %s", path, dep)
		}
	}
}

// A suite has its application beside its tests. All other fixtures are in a folder named internal.
func TestFixturesAreInternal(t *testing.T) {
	t.Parallel()
	var importable []string
	for path, l := range list(t) {
		folders := strings.Split(path, "/")
		isSuite := strings.HasPrefix(path, "integration/suites/") || strings.HasPrefix(path, "integration/release/upgrade")
		if folders[0] == "integration" && !isSuite && !slices.Contains(folders, "internal") && l.Name != "main" && len(l.GoFiles) > 0 {
			importable = append(importable, path)
		}
	}

	// Tests and examples in cluster, grains and txn use this one, and Go would not let them into integration/internal.
	require.ElementsMatch(t, []string{"integration/bank"}, importable, "move a fixture to integration/internal")
}

// The tests of the product's own packages stay independent of the suites, whose applications Go would let them import.
func TestOnlyIntegrationImportsSuites(t *testing.T) {
	t.Parallel()
	for path, l := range list(t, "GOFLAGS=-buildvcs=false -tags=faults,inside") {
		if strings.HasPrefix(path, "integration") {
			continue
		}

		for _, imported := range slices.Concat(l.Imports, l.TestImports, l.XTestImports) {
			rest := strings.TrimPrefix(imported, module)
			isSuite := strings.HasPrefix(rest, "integration/suites/") || strings.HasPrefix(rest, "integration/release/")
			isAllowed := path == "cluster/silo" && rest == "integration/suites/sessions"
			require.False(t, isSuite && !isAllowed, "%s imports %s: use integration/bank, or a fixture of its own", path, rest)
		}
	}
}

// Lists of packages show only the first sentence of each comment, so that sentence must warn of an engine.
func TestEnginesSayThatTheyAreInternal(t *testing.T) {
	t.Parallel()

	page, err := os.ReadFile("../docs/stability.md")
	require.NoError(t, err)
	_, promised, _ := strings.Cut(string(page), "\n## Packages for applications\n")
	promised, _, _ = strings.Cut(promised, "\n## ")
	for path, l := range list(t) {
		folders := strings.Split(path, "/")
		exempt := l.Name == "main" || slices.Contains(folders, "internal") || folders[0] == "samples" || folders[0] == "integration" ||
			strings.HasPrefix(path, "codegen/martinelli/template/") || strings.Contains(promised, "`"+path+"`")
		if !exempt {
			require.Contains(t, l.Doc, "Package "+l.Name+", which is internal,", "the first sentence of the engine %s", path)
		}
	}
}

// The top level is what docs/internals.md says, and no more.
func TestTopLevel(t *testing.T) {
	t.Parallel()

	out, err := exec.Command("git", "-C", "..", "ls-tree", "--name-only", "HEAD").Output()
	if err != nil {
		t.Skip("no git checkout: the top level cannot be listed")
	}

	allowed := strings.Fields("actor cluster codegen crdt grains integration samples txn go.mod go.sum docs README.md CONTRIBUTING.md " +
		"CHANGELOG.md LICENSE Makefile .ci .gitignore")
	for _, name := range strings.Fields(string(out)) {
		require.Contains(t, allowed, name)
	}
}

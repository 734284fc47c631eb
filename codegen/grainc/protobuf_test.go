package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const generatedMessages = "../../integration/internal/orders/pb/orders.pb.go"

const storesMessages = `package x

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"

	pb "PACKAGE"
)

type Page[T any] struct{ Items []T }

type Shop interface {
	grains.Keyed[string]
	//grain:durable
	Set(ctx context.Context, order *pb.Order) error
}

type shop struct {
	grains.Implements[Shop]
	last  grains.State[*pb.Order]
	lines grains.State[map[string]Page[*pb.Order_Line]]
}

func (*shop) Set(context.Context, *pb.Order) error { return nil }
`

func TestTheGoPackageOfMessagesMayMove(t *testing.T) {
	t.Parallel()
	dir, path := scratch(t)
	generated := read(t, generatedMessages)

	// generate puts the messages into a folder, as those of a protobuf package.
	generate := func(folder, protoPackage string, args ...string) (code int, errs string) {
		require.NoError(t, os.RemoveAll(filepath.Join(dir, "gen")))
		write(t, strings.ReplaceAll(generated, "orders.v1", protoPackage), dir, "gen", folder, "orders.pb.go")
		write(t, strings.Replace(storesMessages, "PACKAGE", path+"/gen/"+folder, 1), dir, "x.go")

		code, _, errs = command(t, dir, args...)
		return code, errs
	}

	code, errs := generate("first", "orders.v1")
	require.Zero(t, code, errs)
	firstLock := read(t, dir, "grain_gen.lock")

	code, errs = generate("second", "orders.v2")
	require.Equal(t, 1, code, "another message with the same name in Go")
	require.NotContains(t, errs, "has moved")

	code, errs = generate("second", "orders.v1")
	require.Zero(t, code, errs)
	require.Equal(t, strings.ReplaceAll(firstLock, "/gen/first", "/gen/second"), read(t, dir, "grain_gen.lock"))

	// An earlier release has recorded no names. Its file is not stale, but a move needs the user's word.
	oldLock := regexp.MustCompile(`\nprotobuf messages\n(\t.*\n)+`).ReplaceAllString(read(t, dir, "grain_gen.lock"), "")
	require.NotContains(t, oldLock, "orders.v1")
	write(t, oldLock, dir, "grain_gen.lock")

	code, errs = generate("second", "orders.v1", "-check")
	require.Zero(t, code, errs)

	code, errs = generate("first", "orders.v1")
	require.Equal(t, 1, code)
	require.Contains(t, errs, "/gen/second.Order has moved and is "+path+"/gen/first.Order now, replace that name everywhere")
}

func TestMessagesAreBase64UnlessThePackageAsks(t *testing.T) {
	t.Parallel()
	dir, path := scratch(t)
	write(t, read(t, generatedMessages), dir, "pb", "orders.pb.go")
	source := strings.Replace(storesMessages, "PACKAGE", path+"/pb", 1)

	generate := func(source string) (code, typescript, openAPI, lock string) {
		write(t, source, dir, "x.go")
		status, _, errs := command(t, dir, "-ts", "api.ts", "-openapi", "api.json")
		require.Zero(t, status, errs)
		return read(t, dir, "grain_gen.go"), read(t, dir, "api.ts"), read(t, dir, "api.json"), read(t, dir, "grain_gen.lock")
	}

	code, typescript, openAPI, plainLock := generate(source)
	require.NotRegexp(t, "grpc|messagejson", code)
	require.Contains(t, typescript, "set(order: Uint8Array | null)")
	require.NotContains(t, openAPI, "cardNumber")

	code, typescript, openAPI, lock := generate(source + "\n//grain:protojson\n")
	require.NotContains(t, code, "grpc")
	require.Contains(t, typescript, "set(order: Order | null)")
	require.Contains(t, typescript, "  lines?: OrderLine[];\n  counts?: { [key: string]: number };\n  placedAt?: string;\n  cardNumber?: string;\n")
	require.Contains(t, openAPI, `"$ref": "#/components/schemas/OrderStage"`)
	require.Equal(t, plainLock, lock)
}

// embedsUnaryService has what protoc-gen-go-grpc writes with require_unimplemented_servers=false.
const embedsUnaryService = `package x

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/martinelli-go/martinelli/grains"
)

type PingServer interface {
	Ping(context.Context, *emptypb.Empty) (*emptypb.Empty, error)
}

func RegisterPingServer(grpc.ServiceRegistrar, PingServer) {}

// DIRECTIVE
type Pinger interface {
	grains.Keyed[string]
	PingServer
}
`

// Earlier releases accepted this interface, so its errors and its names in JSON must stay as they were.
func TestAServiceThatWasAcceptedBeforeChangesOnlyOnRequest(t *testing.T) {
	t.Parallel()
	dir, _ := scratch(t)

	generate := func(comment string) (code, lock string) {
		write(t, strings.Replace(embedsUnaryService, "// DIRECTIVE", comment, 1), dir, "x.go")
		status, _, errs := command(t, dir)
		require.Zero(t, status, errs)
		return read(t, dir, "grain_gen.go"), read(t, dir, "grain_gen.lock")
	}

	code, lock := generate("")
	require.NotContains(t, code, "grpcgrain")
	require.Contains(t, lock, "json arg1")

	code, lock = generate("//grain:grpc")
	require.Contains(t, code, "grpcgrain.ErrorTable")
	require.Contains(t, lock, "json arg1")
}

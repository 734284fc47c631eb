package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/samples/wallet/pb"
)

// With this variable, the test binary is the server.
const serverVariable = "WALLET_TEST_SERVER"

func TestMain(m *testing.M) {
	if os.Getenv(serverVariable) != "" {
		main()
		return
	}
	m.Run()
}

func requireProgram(t *testing.T, name string) {
	if _, err := exec.LookPath(name); err != nil {
		t.Skipf("there is no %s: make test-wallet installs it", name)
	}
}

// The client of the other test is what protoc makes of the .proto file, without any change.
func TestClientIsGeneratedByProtoc(t *testing.T) {
	t.Parallel()
	requireProgram(t, "protoc")

	dir := t.TempDir()
	run := func(name string, args ...string) {
		command := exec.CommandContext(t.Context(), name, args...)
		command.Dir = "../.."
		command.Env = append(os.Environ(), "PATH="+dir+string(os.PathListSeparator)+os.Getenv("PATH"))
		out, err := command.CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	run("go", "build", "-o", dir, "google.golang.org/protobuf/cmd/protoc-gen-go", "google.golang.org/grpc/cmd/protoc-gen-go-grpc")
	run("protoc", "--go_out=paths=source_relative:"+dir, "--go-grpc_out=paths=source_relative:"+dir, "pb/wallet.proto")

	version := regexp.MustCompile(`(?m)^//.*protoc +v.*$`)
	read := func(dir, name string) string {
		text, err := os.ReadFile(filepath.Join(dir, "pb", name))
		require.NoError(t, err)
		return version.ReplaceAllString(string(text), "")
	}
	for _, name := range []string{"wallet.pb.go", "wallet_grpc.pb.go"} {
		require.Equal(t, read(dir, name), read("../..", name), "run go generate")
	}
}

// server is a process with one silo.
type server struct {
	pb.WalletClient
	process      *os.Process
	listen, http string
}

func startServer(t *testing.T, join string) *server {
	s := &server{listen: porttest.Addr(t), http: porttest.Addr(t)}

	var log strings.Builder
	command := exec.Command(os.Args[0], "-listen", s.listen, "-http", s.http, "-join", join, "-data", t.TempDir())
	command.Env = append(os.Environ(), serverVariable+"=1")
	command.Stderr = &log
	require.NoError(t, command.Start())
	s.process = command.Process

	connection, err := grpc.NewClient(s.http, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	s.WalletClient = pb.NewWalletClient(connection)

	t.Cleanup(func() {
		_ = connection.Close()
		_ = s.process.Kill() // The test may have done so.
		_ = command.Wait()
		if t.Failed() {
			t.Logf("log of %s:\n%s", s.listen, log.String())
		}
	})

	require.Eventually(t, func() bool {
		health, _ := grpc_health_v1.NewHealthClient(connection).Check(t.Context(), &grpc_health_v1.HealthCheckRequest{})
		return health.GetStatus() == grpc_health_v1.HealthCheckResponse_SERVING
	}, 2*time.Minute, 50*time.Millisecond)
	return s
}

// awaitHealth waits until the cluster can lose any of its silos.
func awaitHealth(t *testing.T, servers []*server) {
	require.Eventually(t, func() bool {
		report, err := cluster.Inspect(t.Context(), cluster.Config{Silos: servers[0].listen}, cluster.Inspection{})
		if err != nil || len(report.Silos) != len(servers) || len(report.Troubles) > 0 {
			return false
		}
		return !slices.ContainsFunc(report.Silos, func(s cluster.SiloReport) bool { return s.Log != cluster.LogVoter })
	}, 2*time.Minute, 200*time.Millisecond)
}

func (s *server) grpcurl(ctx context.Context, method, request string, flags ...string) (string, error) {
	args := append(flags, "-plaintext", "-d", request, s.http, "pay.v1.Wallet/"+method)
	out, err := exec.CommandContext(ctx, "grpcurl", args...).CombinedOutput()
	return strings.Join(strings.Fields(string(out)), " "), err
}

// bookFunc credits one cent to a wallet, under an idempotency key. It returns the balance.
type bookFunc func(ctx context.Context, s *server, wallet, key string) (int64, error)

func bookByClient(ctx context.Context, s *server, wallet, key string) (int64, error) {
	ctx = metadata.AppendToOutgoingContext(ctx, "wallet-id", wallet, "idempotency-key", key)
	balance, err := s.Book(ctx, &pb.Entry{Kind: &pb.Entry_Credit{Credit: &pb.Money{Cents: 1}}})
	return balance.GetCents(), err
}

func bookByGrpcurl(ctx context.Context, s *server, wallet, key string) (cents int64, err error) {
	flags := []string{"-import-path", "../..", "-proto", "pb/wallet.proto", "-H", "wallet-id: " + wallet, "-H", "idempotency-key: " + key}
	out, err := s.grpcurl(ctx, "Book", `{"credit": {"cents": 1}}`, flags...)
	if err != nil {
		return 0, fmt.Errorf("%w: %s", err, out)
	}

	_, err = fmt.Sscanf(out, `{ "cents": "%d" }`, &cents)
	return cents, err
}

// bookUntilDone repeats a booking at one server after the other. It returns the balance, and how many attempts have failed.
func bookUntilDone(ctx context.Context, book bookFunc, servers []*server, wallet string, number int) (cents int64, failures int, err error) {
	for ; ctx.Err() == nil; failures++ {
		cents, err = book(ctx, servers[(number+failures)%len(servers)], wallet, fmt.Sprint(wallet, "/", number))
		if err == nil {
			return cents, failures, nil
		}

		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
		}
	}
	return 0, failures, errors.Join(err, ctx.Err())
}

func TestClientsCallThreeSilosWhileOneIsKilled(t *testing.T) {
	t.Parallel()
	requireProgram(t, "grpcurl")
	const wallets, bookings = 12, 20

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()

	first := startServer(t, "")
	servers := []*server{first, startServer(t, first.listen), startServer(t, first.listen)}
	awaitHealth(t, servers)

	// Each wallet has one customer, so the balance after each booking is known.
	var booked, failed atomic.Int64
	var customers sync.WaitGroup
	for n := range wallets {
		book := bookByClient
		if n < 2 {
			book = bookByGrpcurl
		}

		customers.Go(func() {
			for number := 1; number <= bookings; number++ {
				cents, failures, err := bookUntilDone(ctx, book, servers, fmt.Sprint("wallet-", n), number)
				if !assert.NoError(t, err) || !assert.EqualValues(t, number, cents) {
					return
				}

				failed.Add(int64(failures))
				if booked.Add(1) == wallets*bookings/3 {
					assert.NoError(t, first.process.Kill())
				}
			}
		})
	}
	customers.Wait()
	require.NotZero(t, failed.Load(), "no call has met the killed silo")
	t.Logf("%d bookings, and %d failed attempts", booked.Load(), failed.Load())

	// Each wallet is on one of these silos, so the other gets its status and its stream over the network.
	for _, s := range servers[1:] {
		for n := range wallets {
			checkWallet(ctx, t, s, fmt.Sprint("wallet-", n), bookings)
		}

		out, _ := s.grpcurl(ctx, "Book", `{"debit": {"cents": 999}}`, "-H", "wallet-id: wallet-0")
		require.Regexp(t, `Code: FailedPrecondition Message: not enough money Details: .*"subject": "wallet-0"`, out)

		out, err := s.grpcurl(ctx, "History", `{"wallet_id": "wallet-0"}`)
		require.NoError(t, err, out)
		require.Equal(t, bookings, strings.Count(out, `"credit"`))
	}
}

func checkWallet(ctx context.Context, t *testing.T, s *server, wallet string, bookings int) {
	named := metadata.AppendToOutgoingContext(ctx, "wallet-id", wallet)

	_, err := s.Book(named, &pb.Entry{Kind: &pb.Entry_Debit{Debit: &pb.Money{Cents: 999}}})
	failure := status.Convert(err)
	require.Equal(t, codes.FailedPrecondition, failure.Code(), err)
	require.Equal(t, "not enough money", failure.Message())
	require.Len(t, failure.Details(), 1)
	require.Equal(t, wallet, failure.Details()[0].(*errdetails.PreconditionFailure).GetViolations()[0].GetSubject())

	balance, err := s.Get(named, &emptypb.Empty{})
	require.NoError(t, err)
	require.EqualValues(t, bookings, balance.GetCents())

	history, err := s.History(ctx, &pb.HistoryRequest{WalletId: wallet})
	require.NoError(t, err)
	for range bookings {
		entry, err := history.Recv()
		require.NoError(t, err)
		require.EqualValues(t, 1, entry.GetCredit().GetCents())
	}
	_, err = history.Recv()
	require.ErrorIs(t, err, io.EOF)
}

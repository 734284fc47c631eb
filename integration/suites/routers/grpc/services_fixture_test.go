package grpc

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/grpcapi"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/internal/orders"
	"github.com/martinelli-go/martinelli/integration/internal/orders/pb"
	"github.com/martinelli-go/martinelli/integration/internal/web/site"
)

var ordersServices = []grpcapi.Service{
	{Name: "orders.v1.Orders", Kind: "orders.Orders", KeyFields: []string{"order_id", "order.order_id"}, KeyMetadata: "x-order"},
	{Name: "orders.v1.Feed", Kind: "orders.Feed"},
}

// ordersClient has the clients that protoc has generated, with a connection in memory to one silo.
type ordersClient struct {
	pb.OrdersClient
	feed       pb.FeedClient
	connection *grpc.ClientConn
	api, rpc   http.Handler
}

func dialOrders(t *testing.T, s *silo.Silo) ordersClient {
	api := s.API(site.Who, silo.APIConfig{Serve: []string{"orders.*"}})
	rpc, err := grpcapi.NewWithServices(api, grpcapi.Config{Grains: orders.Grains()}, ordersServices...)
	require.NoError(t, err)

	listener := serveInMemory(t, rpc)
	dial := func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }
	connection, err := grpc.NewClient("passthrough:///silo", grpc.WithContextDialer(dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { _ = connection.Close() })

	return ordersClient{pb.NewOrdersClient(connection), pb.NewFeedClient(connection), connection, api, rpc}
}

func serveInMemory(t *testing.T, handler http.Handler) *bufconn.Listener {
	server := &http.Server{Handler: handler, Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(func() { _ = server.Close() })

	listener := bufconn.Listen(1 << 20)
	go func() { _ = server.Serve(listener) }()
	return listener
}

// dialSession returns an untrusted client in Go.
func dialSession(t *testing.T, s *silo.Silo) *cluster.Client {
	listener := serveInMemory(t, s.Edges(site.Who))
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return listener.DialContext(ctx) }

	client, err := cluster.Connect(t.Context(), cluster.Config{
		Silos: "ws://localhost/edge", Grains: orders.Shared(), Logger: slog.New(slog.DiscardHandler),
		HTTPClient: &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}},
	})
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// postJSON returns the body of a handler's response.
func postJSON(handler http.Handler, path, body string) string {
	request := httptest.NewRequest(http.MethodPost, path, strings.NewReader(body))
	request.Header.Set("Content-Type", "application/json")

	response := httptest.NewRecorder()
	handler.ServeHTTP(response, request)
	return response.Body.String()
}

func withMetadata(t *testing.T, pairs ...string) context.Context {
	return metadata.AppendToOutgoingContext(t.Context(), pairs...)
}

func script(key int64, failure string, count int32) *pb.Script {
	return &pb.Script{Order: &pb.Order{OrderId: key}, Failure: failure, Count: count}
}

// drain returns the number of a stream's messages, and its error.
func drain(stream grpc.ServerStreamingClient[pb.Order], err error) (count int, _ error) {
	for err == nil {
		_, err = stream.Recv()
		if err == nil {
			count++
		}
	}

	if err == io.EOF {
		return count, nil
	}
	return count, err
}

func requireCode(t *testing.T, code codes.Code, text string, err error) {
	t.Helper()
	require.Equal(t, code, status.Code(err), err)
	require.ErrorContains(t, err, text)
}

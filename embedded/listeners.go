package embedded

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/http"
	"strings"
	"time"

	gw "github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	etcdgw "go.etcd.io/etcd/api/v3/etcdserverpb/gw"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/etcdhttp"
	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc"
	rpcstatus "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

const (
	readHeaderTimeout = 30 * time.Second
	// peerIdleTimeout exceeds the interval between hash comparisons. Dead connections are closed sooner; see tunePeerSocketsLoop.
	peerIdleTimeout = 15 * time.Second
	// maxJSONBytes bounds a request from Patroni. etcd accepts 1.5 MB, and base64 adds a third.
	maxJSONBytes = 4 << 20
	// gatewayBufferSize sizes the connection between the gateway and the gRPC server.
	gatewayBufferSize = 64 << 10
)

// listeners serves the member's peer and client ports. embed.Etcd could do so, but hides the caller: its gateway calls the gRPC
// server with the server's own certificate, making Patroni and pgha indistinguishable.
type listeners struct {
	cfg     Config
	refused *denialLog
	ctx     context.Context // cancels client streams
	cancel  context.CancelFunc
	errc    chan error // a listener failed

	peerListener, clientListener net.Listener // clientListener nil on a witness
	peers, clients               *http.Server
	handlers                     map[Caller]*callerHandler
	streams                      appendStreams
}

// listen binds the ports. Requests are not handled until serve is called.
func listen(cfg Config) (*listeners, error) {
	p := &listeners{cfg: cfg, refused: &denialLog{log: cfg.Log}, errc: make(chan error, 2), handlers: map[Caller]*callerHandler{}}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	var err error
	p.peerListener, err = p.bind(cfg.PeerURL, "peer", transport.WithTimeout(peerIdleTimeout, rafthttp.ConnWriteTimeout))
	if err != nil {
		return nil, err
	}
	p.peerListener = &peerAuthListener{Listener: p.peerListener, check: cfg.Peer, refused: p.refused}
	if cfg.ClientURL == "" {
		return p, nil
	}
	p.clientListener, err = p.bind(cfg.ClientURL, "client")
	if err != nil {
		p.close()
		return nil, err
	}
	return p, nil
}

func (l *listeners) bind(raw, port string, opts ...transport.ListenerOption) (net.Listener, error) {
	u, err := parseURL(raw)
	if err != nil {
		return nil, fmt.Errorf("%s URL: %w", port, err)
	}
	info := l.cfg.tlsInfo()
	info.MinVersion = tls.VersionTLS13
	info.HandshakeFailure = l.refused.onHandshakeFailure(port)
	// Clients are identified by certificate, which need not list their source address (loopback or a virtual address). Peer
	// certificates must list it.
	info.SkipClientSANVerify = port == "client"
	listener, err := transport.NewListenerWithOpts(u.Host, u.Scheme, append(opts, transport.WithTLSInfo(&info))...)
	if err != nil {
		return nil, fmt.Errorf("listen for %ss: %w", port, err)
	}
	return listener, nil
}

// serve starts serving peers immediately, and clients once the member is ready.
func (l *listeners) serve(es *etcdserver.EtcdServer) error {
	discardLog := slog.NewLogLogger(slog.DiscardHandler, slog.LevelError) // ignore errors caused by peers and clients
	peerHandler := l.streams.track(etcdhttp.NewPeerHandler(es.Logger(), es))
	l.peers = &http.Server{Handler: peerHandler, ConnContext: withConn, ReadTimeout: 5 * time.Minute, ErrorLog: discardLog}
	go l.run("peers", l.peers, l.peerListener)
	if l.clientListener == nil {
		return nil
	}
	version := http.NewServeMux()
	etcdhttp.HandleVersion(version, es)
	guard := newRequestGuard(es)
	for _, c := range []Caller{CallerNode, CallerPatroni} {
		d, err := newCallerHandler(l.ctx, es,
			&interceptor{ctx: l.ctx, es: es, guard: guard, caller: c, prefix: l.cfg.PatroniPrefix, refused: l.refused}, version)
		if err != nil {
			return err
		}
		l.handlers[c] = d
	}
	l.clients = &http.Server{Handler: l, ReadHeaderTimeout: readHeaderTimeout, ErrorLog: discardLog}
	go func() {
		select {
		case <-es.ReadyNotify():
			l.run("clients", l.clients, l.clientListener)
		case <-l.ctx.Done():
		}
	}()
	return nil
}

func (l *listeners) run(name string, srv *http.Server, listener net.Listener) {
	err := srv.Serve(listener)
	if err != nil && !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
		l.errc <- fmt.Errorf("serve %s: %w", name, err)
	}
}

// ServeHTTP authenticates the client and passes the request to its handler.
func (l *listeners) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	caller, err := CallerNode, error(nil)
	if l.cfg.Caller != nil {
		caller, err = l.cfg.Caller(*r.TLS)
	}
	d := l.handlers[caller]
	if err == nil && d == nil {
		err = fmt.Errorf("etcd does not serve %q", caller)
	}
	if err != nil {
		name := "a client"
		if certs := r.TLS.PeerCertificates; len(certs) > 0 {
			name = certs[0].Subject.CommonName
		}
		l.refused.record(name, "client", err.Error(), "if this request is unexpected, "+
			"check which processes on this host run as the user that owns this certificate")
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	d.ServeHTTP(w, r)
}

// close frees the ports and cancels client streams. In-flight requests finish unless shutdown is called.
func (l *listeners) close() {
	l.cancel()
	for _, listener := range []net.Listener{l.peerListener, l.clientListener} {
		if listener != nil {
			_ = listener.Close() // it may be closed already
		}
	}
}

// shutdown closes connections once they are idle, or when ctx is done.
func (l *listeners) shutdown(ctx context.Context) {
	l.close()
	for _, srv := range []*http.Server{l.clients, l.peers} {
		if srv == nil {
			continue
		}
		if err := srv.Shutdown(ctx); err != nil {
			_ = srv.Close() // the grace period is over
		}
	}
	for _, d := range l.handlers {
		d.close()
	}
}

// peerAuthListener accepts only connections that pass check, because the CA also signs certificates of non-members.
type peerAuthListener struct {
	net.Listener
	check   func(tls.ConnectionState) error // nil accepts every valid certificate
	refused *denialLog
}

// Accept implements net.Listener.
func (l *peerAuthListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil || l.check == nil {
			return c, err
		}
		t, ok := c.(*tls.Conn)
		if !ok {
			return nil, fmt.Errorf("accept peer: got %T, want a TLS connection", c)
		}
		if err = l.check(t.ConnectionState()); err == nil { // the handshake is complete
			return c, nil
		}
		l.refused.record("a connection from "+remoteHost(c), "peer", err.Error(),
			"if this connection is unexpected, check which processes on that host run as the user that owns this certificate")
		_ = c.Close()
	}
}

// callerHandler serves gRPC and the HTTP gateway, which Patroni uses, to one Caller. Both go through that caller's interceptor.
type callerHandler struct {
	rpc     *grpc.Server
	inner   *bufconn.Listener // between gateway and rpc
	conn    *grpc.ClientConn
	gateway *gw.ServeMux
	version http.Handler
}

func newCallerHandler(ctx context.Context, es *etcdserver.EtcdServer, g *interceptor, version http.Handler) (*callerHandler, error) {
	d := &callerHandler{rpc: v3rpc.Server(es, nil, nil, g.options()...), inner: bufconn.Listen(gatewayBufferSize), version: version}
	var err error
	d.conn, err = grpc.NewClient("passthrough:///etcd",
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return d.inner.DialContext(ctx) }),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)))
	if err != nil {
		return nil, fmt.Errorf("open etcd's gateway: %w", err)
	}
	// Use the same options as embed.Etcd, which Patroni expects.
	d.gateway = gw.NewServeMux(gw.WithMarshalerOption(gw.MIMEWildcard, legacyErrorMarshaler{&gw.HTTPBodyMarshaler{Marshaler: &gw.JSONPb{
		MarshalOptions:   protojson.MarshalOptions{UseProtoNames: true},
		UnmarshalOptions: protojson.UnmarshalOptions{DiscardUnknown: true},
	}}}))
	for _, register := range []func(context.Context, *gw.ServeMux, *grpc.ClientConn) error{
		etcdgw.RegisterKVHandler, etcdgw.RegisterWatchHandler, etcdgw.RegisterLeaseHandler,
		etcdgw.RegisterClusterHandler, etcdgw.RegisterMaintenanceHandler, etcdgw.RegisterAuthHandler,
	} {
		if err := register(ctx, d.gateway, d.conn); err != nil {
			return nil, errors.Join(fmt.Errorf("open etcd's gateway: %w", err), d.conn.Close())
		}
	}
	go func() { _ = d.rpc.Serve(d.inner) }() // returns on close
	return d, nil
}

// legacyErrorMarshaler encodes unary and stream errors (such as in lease renewals) in the format of the etcd 3.5 gateway. Patroni
// before 4.0.8 parses no other format, and treats an unparsable error as the loss of its leader lock.
type legacyErrorMarshaler struct{ gw.Marshaler }

// Marshal implements gw.Marshaler.
func (m legacyErrorMarshaler) Marshal(v any) ([]byte, error) {
	if st, ok := v.(*rpcstatus.Status); ok {
		return json.Marshal(map[string]any{"error": st.Message, "code": st.Code, "message": st.Message})
	}
	chunk, _ := v.(map[string]proto.Message)
	st, ok := chunk["error"].(*rpcstatus.Status)
	if !ok {
		return m.Marshaler.Marshal(v)
	}
	return json.Marshal(map[string]any{"error": map[string]any{
		"grpc_code": st.Code, "http_code": gw.HTTPStatusFromCode(codes.Code(st.Code)), "message": st.Message,
	}})
}

// ServeHTTP implements http.Handler.
func (h *callerHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.ProtoMajor == 2 && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc"):
		h.rpc.ServeHTTP(w, r)
	case r.URL.Path == "/version":
		h.version.ServeHTTP(w, r)
	default:
		r.Body = http.MaxBytesReader(w, r.Body, maxJSONBytes)
		h.gateway.ServeHTTP(w, r)
	}
}

func (h *callerHandler) close() {
	_ = h.conn.Close() // it fails only when it is closed already
	h.rpc.Stop()       // closes inner, too
}

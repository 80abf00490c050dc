package network

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/loopback"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

// An authority is a certificate authority for one test.
type authority struct {
	t    *testing.T
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	pool *x509.CertPool
}

func newAuthority(t *testing.T) *authority {
	t.Helper()
	a := &authority{t: t, pool: x509.NewCertPool()}
	a.cert, a.key = a.sign(&x509.Certificate{
		Subject: pkix.Name{CommonName: "test authority"},
		IsCA:    true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	})
	a.pool.AddCert(a.cert)
	return a
}

// sign returns a new certificate and its key. The first one is self-signed, and becomes
// the authority's own.
func (a *authority) sign(template *x509.Certificate) (*x509.Certificate, *ecdsa.PrivateKey) {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	template.SerialNumber = big.NewInt(time.Now().UnixNano())
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	issuer, issuerKey := a.cert, a.key
	if issuer == nil {
		issuer, issuerKey = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, issuer, &key.PublicKey, issuerKey)
	if err != nil {
		a.t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		a.t.Fatal(err)
	}
	return cert, key
}

// writeServerCert writes a certificate for 127.0.0.1 and its key, and returns their
// paths.
func (a *authority) writeServerCert(dir string) (cert, key string) {
	a.t.Helper()
	c, k := a.sign(&x509.Certificate{
		Subject: pkix.Name{CommonName: "redis"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	})
	der, err := x509.MarshalPKCS8PrivateKey(k)
	if err != nil {
		a.t.Fatal(err)
	}
	cert, key = filepath.Join(dir, "redis.crt"), filepath.Join(dir, "redis.key")
	for file, block := range map[string]*pem.Block{cert: {Type: "CERTIFICATE", Bytes: c.Raw}, key: {Type: "PRIVATE KEY", Bytes: der}} {
		if err := os.WriteFile(file, pem.EncodeToMemory(block), 0o600); err != nil {
			a.t.Fatal(err)
		}
	}
	return cert, key
}

// startTLS starts a server that accepts TLS at addr, and plaintext at its usual address.
func startTLS(t *testing.T, a *authority) (server *redistest.Server, addr string) {
	t.Helper()
	redistest.NeedServer(t)
	port, err := loopback.Hold()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(port.Close)
	cert, key := a.writeServerCert(t.TempDir())
	server, err = redistest.Launch("--tls-port", strconv.Itoa(port.Number), "--tls-cert-file", cert, "--tls-key-file", key,
		"--tls-auth-clients", "no", "--tls-ca-cert-file", cert)
	// The message for missing TLS support depends on the version.
	if err != nil && (strings.Contains(err.Error(), ">>> 'tls-port") || strings.Contains(err.Error(), "Failed finding TLS support")) {
		if os.Getenv("HOLDFAST_REDIS_SERVER") == "" {
			t.Fatal("this redis-server is built without TLS; to skip the TLS tests, set its path in HOLDFAST_REDIS_SERVER: ", err)
		}
		t.Skip("this redis-server is built without TLS: ", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Close)
	return server, port.Addr()
}

// Check, acquire, renewal and release work over TLS, and so does the subscription: the
// release message wakes a waiter.
func TestLocksWorkOverTLS(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	server, addr := startTLS(t, a)
	z := &fixture.Env{T: t, Server: server}
	encrypted := func(o *redis.Options) { o.TLSConfig = &tls.Config{RootCAs: a.pool} }
	const lease = redistest.ShortLease
	client := func(opts ...holdfast.Option) *holdfast.Client {
		return z.NewClient(z.Dial(addr, encrypted), append(opts, holdfast.WithWatchdogTimeout(lease))...)
	}
	c := client()
	z.WantError("Check", c.Check(z.Ctx()), nil)
	h := z.MustLock(c.RLock("orders"))
	select {
	case <-h.Done():
		z.Errorf("the hold ended with %v, want it renewed", h.Err())
	case <-time.After(lease * 3 / 2):
	}
	r := fixture.NewRecorder()
	w := z.StartSubscribedWaiter(client(r.Options()...).RLock("orders"))
	r.AwaitEvent(t, tracing.EventWakeUp) // the subscription is confirmed
	released := time.Now()
	z.MustUnlock(h)
	z.AwaitAndUnlock(fixture.Timeout, w)
	r.WantWokenByMessage(t, "the waiter", released)
	z.AwaitFree(fixture.Slack)
}

// An untrusted certificate fails every call without a retry. If only one side uses TLS,
// the server appears to be down: a single attempt fails, Lock keeps retrying, and Check
// names the likely cause. No error matches ErrNotAcquired.
func TestTLSMisconfigurationsAreReportedWithTheirCause(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	a := newAuthority(t)
	server, addr := startTLS(t, a)
	for _, row := range []struct {
		name         string
		addr         string
		tls          *tls.Config
		lockErr      string        // part of the errors of TryLock and Lock
		retries      bool          // whether Lock retries after that error
		checkErr     string        // part of the error of Check
		checkTimeout time.Duration // set if Check never gets a reply
	}{{
		name: "unknown authority", addr: addr, tls: &tls.Config{RootCAs: newAuthority(t).pool},
		lockErr:  "tls: failed to verify certificate: x509: certificate signed by unknown authority",
		checkErr: "tls: failed to verify certificate: x509: certificate signed by unknown authority",
	}, {
		name: "wrong server name", addr: addr, tls: &tls.Config{RootCAs: a.pool, ServerName: "redis.example.com"},
		lockErr:  "tls: failed to verify certificate: x509: ",
		checkErr: "tls: failed to verify certificate: x509: ",
	}, {
		name: "plaintext to a TLS port", addr: addr,
		lockErr: "EOF", retries: true,
		checkErr: "EOF: the server closed the connection; either it requires TLS and this client has no TLSConfig",
	}, {
		name: "TLS to a plaintext port", addr: server.Addr(), tls: &tls.Config{RootCAs: a.pool},
		lockErr: "Redis did not answer in time", retries: true,
		checkErr:     "the server did not reply: context deadline exceeded; this client uses TLS, but the server may not",
		checkTimeout: time.Second,
	}} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			z := &fixture.Env{T: t, Server: server}
			rdb := z.Dial(row.addr, func(o *redis.Options) {
				o.TLSConfig = row.tls
				// Only the attempt's own timeout may end it, even on a busy machine.
				o.ReadTimeout, o.DialerRetries = fixture.Timeout, 1
			})
			c := z.NewClient(rdb)
			var calls sync.WaitGroup
			calls.Go(func() {
				_, err := c.RLock("orders").TryLock(z.Ctx(), 0, 0)
				z.WantRefusal("TryLock(0)", err, row.lockErr)
			})
			calls.Go(func() { wantLockError(z, rdb, row.lockErr, row.retries) })
			calls.Go(func() {
				ctx := z.Ctx()
				if row.checkTimeout > 0 {
					limited, cancel := context.WithTimeout(ctx, row.checkTimeout)
					defer cancel()
					ctx = limited
				}
				want := "check: " + row.addr + ": " + row.checkErr
				if err := c.Check(ctx); err == nil || !strings.Contains(err.Error(), want) {
					z.Errorf("Check: got %v, want an error that contains %q", err, want)
				}
			})
			calls.Wait()
		})
	}
}

// wantLockError calls Lock, and cancels it if it is about to retry. It checks that the
// error contains message, and whether Lock would have retried.
func wantLockError(z *fixture.Env, rdb redis.UniversalClient, message string, wantRetry bool) {
	z.Helper()
	ctx, cancel := context.WithCancel(z.Ctx())
	defer cancel()
	c := z.NewClient(rdb, holdfast.WithRetry(holdfast.PolicyOf(func() onRetry { return onRetry(cancel) })))
	_, err := c.RLock("orders").Lock(ctx)
	z.WantRefusal("Lock", err, message)
	if retried := errors.Is(err, context.Canceled); retried != wantRetry {
		z.Errorf("Lock: got %v and retried=%v, want retried=%v", err, retried, wantRetry)
	}
}

// An onRetry is a retry policy that calls itself before each retry, and never delays.
type onRetry func()

func (onRetry) Reset() {}

func (f onRetry) NextBackOff() time.Duration {
	f()
	return 0
}

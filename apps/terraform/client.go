// The client of the HTTP API. It keeps to an endpoint that works. While the outcome of a request is
// unknown or the cluster has no leader, it looks for another one and repeats the request, so callers
// must send only what can be repeated.
package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/diag"
)

const (
	retryWindow      = 30 * time.Second // from the first failure; longer than an election
	retryPause       = 300 * time.Millisecond
	searchHeadStart  = 300 * time.Millisecond // of each endpoint over the next one
	probeInterval    = 5 * time.Second
	probeTimeout     = 10 * time.Second
	responseMaxBytes = 256 << 20
)

// apiError is a refusal by the cluster or the provider. Only the cluster's have a code.
type apiError struct {
	Code, Message, Hint string
	Names               []string // of the objects that are missing or in the way
}

func (e *apiError) Error() string { return e.Message }

func refusal(hint, format string, args ...any) error {
	return &apiError{Message: fmt.Sprintf(format, args...), Hint: hint}
}

// refusalIn returns an empty refusal for any other error.
func refusalIn(err error) apiError {
	if refused, ok := errors.AsType[*apiError](err); ok {
		return *refused
	}
	return apiError{}
}

func codeOf(err error) string { return refusalIn(err).Code }

// ignoring returns nil instead of an error with one of the codes.
func ignoring(err error, codes ...string) error {
	for _, code := range codes {
		if codeOf(err) == code {
			return nil
		}
	}
	return err
}

var placeInDocument = regexp.MustCompile(`^document:\d+: `)

// describe returns an error's summary and detail, in the provider's terms instead of a stack's.
func describe(err error) (summary, detail string) {
	detail = strings.ReplaceAll(refusalIn(err).Hint, "--restart", "`allow_restart = true`")
	return placeInDocument.ReplaceAllString(err.Error(), ""), detail
}

// report adds the error, if there is one, and returns whether there was.
func report(to *diag.Diagnostics, err error) bool {
	if err != nil {
		to.AddError(describe(err))
	}
	return err != nil
}

type client struct {
	endpoints []string
	token     string
	http      http.Client
	search    sync.Mutex
	current   *string     // the endpoint in use; another pointer after each search
	isDown    atomic.Bool // a request has used up retryWindow, so the next ones need not
}

type request struct {
	method, path   string
	body           []byte
	idempotencyKey string
}

func (c *client) configure(endpoints []string, token, ca string) error {
	const example = `Use URLs such as "https://10.0.0.1:7080".`
	if len(endpoints) == 0 {
		return refusal(example, "endpoints is empty")
	}
	for _, one := range endpoints {
		if u, err := url.Parse(one); err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
			return refusal(example, "the endpoint %q is not a URL", one)
		}
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxIdleConnsPerHost = 16 // Terraform works on ten resources at a time
	if ca != "" {
		transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(ca)) {
			return refusal(`Give the content, as in file("ca.pem").`, "ca has no PEM certificate")
		}
	}
	// A node never redirects, and a body may have secrets.
	c.http.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	c.endpoints, c.token, c.http.Transport = endpoints, strings.TrimSpace(token), transport
	return nil
}

// get and post decode the answer's result into `result`, which may be nil.
func (c *client) get(ctx context.Context, path string, query url.Values, result any) error {
	return c.call(ctx, request{method: http.MethodGet, path: path + "?" + query.Encode()}, result)
}

func (c *client) post(ctx context.Context, path string, parameters object, result any) error {
	return c.postOnce(ctx, path, "", parameters, result)
}

// postOnce lets the cluster recognise a repetition by the key.
func (c *client) postOnce(ctx context.Context, path, key string, parameters object, result any) error {
	body, err := json.Marshal(parameters)
	if err != nil {
		return err
	}
	return c.call(ctx, request{http.MethodPost, path, body, key}, result)
}

func (c *client) call(ctx context.Context, r request, result any) error {
	if len(c.endpoints) == 0 {
		return errors.New("the provider is not configured")
	}
	started, firstFailure := time.Now(), time.Time{}
	var endpoint *string
	for attempt := 1; ; attempt++ {
		endpoint = c.endpointAfter(ctx, endpoint)
		mayRetry, err := c.sendWatched(ctx, *endpoint, r, result)
		// A command that has waited this long for a guest would only wait again.
		hasWaited := codeOf(err) == "timeout" && time.Since(started) > retryWindow
		if !mayRetry || hasWaited || ctx.Err() != nil {
			c.isDown.Store(false)
			return err
		}
		if attempt == 1 {
			firstFailure = time.Now()
		}
		if attempt >= len(c.endpoints) && (c.isDown.Load() || time.Since(firstFailure) > retryWindow) {
			c.isDown.Store(true)
			return err
		}
		time.Sleep(retryPause)
	}
}

// endpointAfter returns the endpoint in use, after a search if that is the one that has failed.
// Terraform starts the provider anew for each plan and apply, so the first request searches too.
func (c *client) endpointAfter(ctx context.Context, failed *string) *string {
	c.search.Lock()
	defer c.search.Unlock()
	if c.current == failed {
		next := 0
		if failed != nil {
			next = slices.Index(c.endpoints, *failed) + 1
		}
		c.current = new(c.firstThatWorks(ctx, slices.Concat(c.endpoints[next:], c.endpoints[:next])))
	}
	return c.current
}

// firstThatWorks does not wait for a node that hangs or has no leader. If none works, it returns the
// first, whose error the request then reports.
func (c *client) firstThatWorks(ctx context.Context, endpoints []string) string {
	if len(endpoints) == 1 || c.isDown.Load() {
		return endpoints[0]
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	answers := make(chan string, len(endpoints))
	for i, one := range endpoints {
		go func() {
			sleep(ctx, time.Duration(i)*searchHeadStart)
			mayRetry, err := c.send(ctx, one, request{method: http.MethodGet, path: "whoami"}, nil)
			if mayRetry || (err != nil && codeOf(err) == "") {
				one = ""
			}
			answers <- one
		}()
	}
	for range endpoints {
		if one := <-answers; one != "" {
			return one
		}
	}
	return endpoints[0]
}

// sendWatched gives up if the node stops answering other requests. A fixed timeout cannot tell
// that, because `apply` rightly takes as long as a download or a boot.
func (c *client) sendWatched(ctx context.Context, endpoint string, r request, result any) (bool, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for sleep(ctx, probeInterval) {
			limited, done := context.WithTimeout(ctx, probeTimeout)
			_, err := c.send(limited, endpoint, request{method: http.MethodGet, path: "whoami?stale=true"}, nil)
			done()
			if err != nil && codeOf(err) == "" {
				cancel(errors.New("the node does not answer"))
			}
		}
	}()
	return c.send(ctx, endpoint, r, result)
}

func (c *client) send(ctx context.Context, endpoint string, r request, result any) (mayRetry bool, err error) {
	target := strings.TrimSuffix(endpoint, "/") + "/v1/" + r.path
	sent, err := http.NewRequestWithContext(ctx, r.method, target, bytes.NewReader(r.body))
	if err != nil {
		return false, err
	}
	sent.Header.Set("Content-Type", "application/json")
	if c.token != "" && sent.URL.Scheme == "https" { // a node without TLS needs none
		sent.Header.Set("Authorization", "Bearer "+c.token)
	}
	if r.idempotencyKey != "" {
		sent.Header.Set("Idempotency-Key", r.idempotencyKey)
	}
	response, err := c.http.Do(sent)
	if untrusted := (*tls.CertificateVerificationError)(nil); errors.As(err, &untrusted) {
		return false, refusal("Set `ca` to the cluster's ca.pem, and use a name of the certificate.", "%v", err)
	} else if err != nil {
		return true, err
	}
	defer response.Body.Close()
	var answer struct {
		Op           string
		Result       json.RawMessage
		Error        *apiError
		Consequences struct{ Sentences []string }
	}
	err = json.NewDecoder(io.LimitReader(response.Body, responseMaxBytes)).Decode(&answer)
	if tried, ok := result.(*dryRun); ok {
		tried.consequences = answer.Consequences.Sentences
	}
	switch status := response.StatusCode; {
	case err == nil && answer.Error != nil:
		return status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable ||
			status == http.StatusGatewayTimeout, answer.Error
	case err != nil || answer.Op != "ok": // cut off, or from a proxy
		return true, fmt.Errorf("%s answered %q, but not as a Blixard node does", endpoint, response.Status)
	case result != nil:
		return false, json.Unmarshal(answer.Result, result)
	}
	return false, nil
}

// sleep returns false if the context ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

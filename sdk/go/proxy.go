package tidemill

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"golang.org/x/net/http/httpproxy"
)

const (
	// A firewall that requires a proxy often drops other packets, so that a direct connection hangs instead of failing.
	directTimeout         = 5 * time.Second
	maxProxyResponseBytes = 16 << 10
)

// proxyFor returns the proxy that the environment names for host:port, or nil. Loopback addresses have none.
func proxyFor(address string) (*url.URL, error) {
	variables := httpproxy.Config{
		HTTPSProxy: cmp.Or(os.Getenv("https_proxy"), os.Getenv("HTTPS_PROXY")),
		NoProxy:    cmp.Or(os.Getenv("no_proxy"), os.Getenv("NO_PROXY")),
	}
	return variables.ProxyFunc()(&url.URL{Scheme: "https", Host: strings.ToLower(address)})
}

// dialWithProxy connects directly, and through the proxy only if that fails.
func dialWithProxy(ctx context.Context, address string) (net.Conn, error) {
	proxy, err := proxyFor(address)
	if err != nil {
		return nil, err
	}
	var direct net.Dialer
	if proxy != nil {
		direct.Timeout = directTimeout
	}
	conn, err := direct.DialContext(ctx, "tcp", address)
	if err == nil || proxy == nil {
		return conn, err
	}
	conn, proxyErr := tunnel(ctx, proxy, address)
	if proxyErr != nil {
		return nil, fmt.Errorf("%w, and through the proxy %s: %w", err, proxy.Host, proxyErr)
	}
	return conn, nil
}

func tunnel(ctx context.Context, proxy *url.URL, address string) (net.Conn, error) {
	if proxy.Scheme != "http" {
		return nil, fmt.Errorf("invalid scheme %q in https_proxy: use http://", proxy.Scheme)
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(proxy.Hostname(), cmp.Or(proxy.Port(), "80")))
	if err != nil {
		return nil, err
	}
	unlink := context.AfterFunc(ctx, func() { conn.Close() })
	err = requestTunnel(conn, proxy.User, address)
	if !unlink() {
		return nil, ctx.Err()
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

func requestTunnel(conn net.Conn, user *url.Userinfo, address string) error {
	request := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: address}, Host: address, Header: http.Header{}}
	if user != nil {
		password, _ := user.Password()
		request.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password)))
	}
	if err := request.Write(conn); err != nil {
		return err
	}
	// Read single bytes, because what follows the response belongs to the broker.
	var head bytes.Buffer
	for !bytes.HasSuffix(head.Bytes(), []byte("\r\n\r\n")) {
		if head.Len() == maxProxyResponseBytes {
			return errors.New("its response is larger than 16 KiB")
		}
		if _, err := io.CopyN(&head, conn, 1); err != nil {
			return err
		}
	}
	response, err := http.ReadResponse(bufio.NewReader(&head), request)
	if err == nil && response.StatusCode/100 != 2 {
		return fmt.Errorf("it responded with %.64q", response.Status)
	}
	return err
}

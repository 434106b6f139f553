// Package azure is a client for the Azure services that pgha uses after the operator has opted in.
package azure

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"pgha/internal/base/textfile"
)

// EndpointFile is the optional file in pgha's configuration directory that holds the URL of the metadata service. The URL is not
// in pgha.yml because disaster recovery needs it before that file exists.
const EndpointFile = "azure-metadata-url"

const (
	defaultEndpoint = "http://169.254.169.254"
	assetTagFile    = "/sys/class/dmi/id/chassis_asset_tag"
	azureAssetTag   = "7783-7084-3265-9085-8269-3286-77"
	maxResponseSize = 1 << 20
)

// ErrNotAzure reports a host without a metadata service. Other clouds use the same address, so pgha sends no request there.
var ErrNotAzure = errors.New("this host is not an Azure VM")

// The service rejects requests that come through a proxy, and a redirect could lead away from the host.
var metadataClient = &http.Client{
	Transport:     &http.Transport{Proxy: nil, IdleConnTimeout: 30 * time.Second},
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// OnAzure reports whether the firmware identifies this host as an Azure VM. It sends no request.
func OnAzure() bool {
	tag, err := os.ReadFile(assetTagFile)
	return err == nil && strings.TrimSpace(string(tag)) == azureAssetTag
}

// Metadata is a client for the Instance Metadata Service.
type Metadata struct {
	// Endpoint is the service's URL without a path.
	Endpoint string
}

// FindMetadata returns a client for the URL in configDir's EndpointFile, or else for the standard address on an Azure VM.
func FindMetadata(configDir string) (Metadata, error) {
	return findMetadata(filepath.Join(configDir, EndpointFile), OnAzure())
}

func findMetadata(file string, onAzure bool) (Metadata, error) {
	data, err := os.ReadFile(file)
	switch {
	case errors.Is(err, fs.ErrNotExist) && onAzure:
		return Metadata{Endpoint: defaultEndpoint}, nil
	case errors.Is(err, fs.ErrNotExist):
		return Metadata{}, fmt.Errorf("%w: if it has a compatible metadata service, write that URL into %s", ErrNotAzure, file)
	case err != nil:
		return Metadata{}, err
	}
	text, err := textfile.Decode(data)
	if err != nil {
		return Metadata{}, fmt.Errorf("%s %w", file, err)
	}
	endpoint := strings.TrimSuffix(strings.TrimSpace(text), "/")
	u, err := url.Parse(endpoint)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || endpoint != u.Scheme+"://"+u.Host {
		return Metadata{}, fmt.Errorf("%s must hold one URL without a path, such as http://127.0.0.1:8080", file)
	}
	return Metadata{Endpoint: endpoint}, nil
}

// StatusError is a response whose status is not 200.
type StatusError struct {
	Code int
	Body []byte
}

// Error names the status. It omits the body, which may quote the request.
func (e *StatusError) Error() string {
	return fmt.Sprintf("Azure's metadata service returned %d %s", e.Code, http.StatusText(e.Code))
}

// Do sends one request and returns the response body. path includes the query, and body is JSON or nil. ctx sets the timeout.
func (m Metadata) Do(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, m.Endpoint+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Metadata", "true")
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := metadataClient.Do(req)
	if err != nil {
		return nil, fmt.Errorf("cannot reach Azure's metadata service at %s: %w", m.Endpoint, errors.Unwrap(err))
	}
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseSize+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("cannot read the response of Azure's metadata service: %w", err)
	case len(data) > maxResponseSize:
		return nil, errors.New("the response of Azure's metadata service exceeds the limit of 1 MiB")
	case resp.StatusCode != http.StatusOK:
		return nil, &StatusError{Code: resp.StatusCode, Body: data}
	}
	return data, nil
}

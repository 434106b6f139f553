package azure

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
)

// storageToken returns a managed identity's access token for Azure Storage. An empty clientID selects the VM's default identity.
func (m Metadata) storageToken(ctx context.Context, clientID string) (string, error) {
	query := url.Values{"api-version": {"2018-02-01"}, "resource": {"https://storage.azure.com/"}}
	if clientID != "" {
		query.Set("client_id", clientID)
	}
	data, err := m.Do(ctx, http.MethodGet, "/metadata/identity/oauth2/token?"+query.Encode(), nil)
	var status *StatusError
	switch {
	case err == nil:
	case !errors.As(err, &status):
		return "", fmt.Errorf("%w: check that this host's firewall allows the connection", err)
	case status.Code != http.StatusBadRequest:
		return "", fmt.Errorf("%w: try again in a minute", err)
	case clientID != "":
		return "", fmt.Errorf("this VM has no managed identity with the client ID %s: assign that identity to the VM, "+
			"or select another with --identity [--client-id ID]", clientID)
	case bytes.Contains(bytes.ToLower(status.Body), []byte("multiple")): // the error code is the same as for a missing identity
		return "", errors.New("this VM has several managed identities: select one with --identity --client-id ID")
	default:
		return "", errors.New("this VM has no managed identity: assign one with az vm identity assign, or use a key with --key-file")
	}
	var response struct {
		Token string `json:"access_token"`
	}
	if json.Unmarshal(data, &response) != nil || response.Token == "" {
		return "", fmt.Errorf("%s returned no access token: check that this is the URL of Azure's metadata service", m.Endpoint)
	}
	return response.Token, nil
}

package trial

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
)

// web keeps enough connections for the concurrent requests of a probe.
var web = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}}

// Post sends a request, and returns an error unless its status is 200.
func Post(ctx context.Context, url, body string, header http.Header) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	maps.Copy(request.Header, header)
	response, err := web.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", response.Status, text)
	}
	return err
}

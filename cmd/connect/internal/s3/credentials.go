package s3

import (
	"cmp"
	"errors"
	"net/http"
	"os"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

var errNoCredentials = errors.New("an s3:// path needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or other credentials: " +
	"see connect backup --help")

// newProvider selects the one source of credentials that the environment configures. It sends no request.
//
// credentials.IAM queries the instance metadata service if it has neither a token file nor a container URI. It is returned only
// with one of those fields set, which makes that fallback unreachable.
func newProvider(region string) (credentials.Provider, error) {
	if id, secret := os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY"); id != "" && secret != "" {
		return &credentials.Static{Value: credentials.Value{AccessKeyID: id, SecretAccessKey: secret,
			SessionToken: os.Getenv("AWS_SESSION_TOKEN"), SignerType: credentials.SignatureV4}}, nil
	}
	iam := &credentials.IAM{Region: region}
	if iam.EKSIdentity.TokenFile = os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE"); iam.EKSIdentity.TokenFile != "" {
		iam.Endpoint = cmp.Or(os.Getenv("AWS_ENDPOINT_URL_STS"), os.Getenv("AWS_ENDPOINT_URL"))
		return iam, nil
	}
	if file := os.Getenv("AWS_SHARED_CREDENTIALS_FILE"); file != "" {
		return &credentials.FileAWSCredentials{Filename: file}, nil // it rereads the keys for each request
	}
	relative, full := os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"), os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI")
	if relative == "" && full == "" {
		return nil, errNoCredentials
	}
	iam.Container.CredentialsRelativeURI, iam.Container.CredentialsFullURI = relative, full
	iam.Client = &http.Client{Transport: &http.Transport{}, Timeout: idleTimeout} // a proxy cannot reach the container's agent
	if relative == "" && strings.HasPrefix(full, "https://") {
		iam.Endpoint = full // the provider would otherwise require a loopback address
	}
	return iam, nil
}

// retryingProvider makes the client retry a failed refresh, which would otherwise abort an upload.
type retryingProvider struct {
	credentials.Provider
	client *http.Client
}

func (p retryingProvider) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	value, err := p.Provider.RetrieveWithCredContext(&credentials.CredContext{Client: p.client})
	if err == nil && value.AccessKeyID == "" { // the request would be anonymous
		err = errors.New("no access key")
	}
	if err != nil {
		return value, minio.ErrorResponse{Code: retryCode, Message: "cannot load credentials: " + err.Error()}
	}
	return value, nil
}

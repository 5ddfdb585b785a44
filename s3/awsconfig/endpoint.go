package awsconfig

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"

	"github.com/pawlock/pawl/internal/s3api"
)

// bucketURL returns where the bucket is. The endpoint and the addressing of the store's URL may be empty.
func bucketURL(cfg aws.Config, bucket, endpoint, addressing string) (string, error) {
	if endpoint == "" {
		endpoint = configuredEndpoint(cfg)
	}
	if endpoint == "" {
		endpoint = "https://" + awsHost(cfg)
		// The certificate of AWS covers only one more part of a host name.
		if addressing == "" && strings.Trim(bucket, "abcdefghijklmnopqrstuvwxyz0123456789-") == "" {
			addressing = "virtual"
		}
	}
	u, err := s3api.CleanURL(endpoint)
	if err != nil {
		return "", fmt.Errorf("the endpoint in AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL or the profile %w", err)
	}
	// The server would take the second copy of the bucket for a part of the prefix. A client with the
	// right endpoint would then hold the same lock.
	rest, inHost := strings.CutPrefix(u.Hostname(), bucket+".")
	inHost = inHost && (strings.Contains(rest, ".") || rest == "localhost") && net.ParseIP(u.Hostname()) == nil
	if addressing != "path" && (inHost || strings.HasSuffix(u.Path, "/"+bucket) || strings.HasPrefix(u.Path, "/"+bucket+"/")) {
		return "", fmt.Errorf("the endpoint %s seems to include the bucket name: remove the bucket from it, or add addressing=path if the endpoint is correct", u)
	}
	if addressing != "virtual" {
		return u.String() + "/" + bucket, nil
	}
	if net.ParseIP(u.Hostname()) != nil {
		return "", fmt.Errorf("the endpoint %s is an IP address, so the bucket can't be part of the host name: remove addressing=virtual", u)
	}
	u.Host = bucket + "." + u.Host
	return u.String(), nil
}

// configuredEndpoint returns the endpoint for S3 in the order of the AWS tools: the variable for S3, the
// one for all services, and then the same two in the profile.
func configuredEndpoint(cfg aws.Config) string {
	ctx := context.Background()
	if ignore, _, _ := config.GetIgnoreConfiguredEndpoints(ctx, cfg.ConfigSources); ignore {
		return ""
	}
	for _, source := range cfg.ConfigSources {
		switch s := source.(type) {
		case config.EnvConfig:
			if endpoint, found, _ := s.GetServiceBaseEndpoint(ctx, "S3"); found {
				return endpoint
			}
			if s.BaseEndpoint != "" {
				return s.BaseEndpoint
			}
		case config.SharedConfig:
			if endpoint, found, _ := s.GetServiceBaseEndpoint(ctx, "S3"); found {
				return endpoint
			}
		}
	}
	return aws.ToString(cfg.BaseEndpoint)
}

// awsHost returns the host of S3 in the region of cfg.
func awsHost(cfg aws.Config) string {
	type variants interface {
		GetUseFIPSEndpoint(context.Context) (aws.FIPSEndpointState, bool, error)
		GetUseDualStackEndpoint(context.Context) (aws.DualStackEndpointState, bool, error)
	}
	var fips aws.FIPSEndpointState
	var dual aws.DualStackEndpointState
	for _, source := range cfg.ConfigSources { // the first that has a setting counts
		if s, ok := source.(variants); ok {
			f, _, _ := s.GetUseFIPSEndpoint(context.Background())
			d, _, _ := s.GetUseDualStackEndpoint(context.Background())
			fips, dual = cmp.Or(fips, f), cmp.Or(dual, d)
		}
	}
	host := "s3"
	if fips == aws.FIPSEndpointStateEnabled {
		host += "-fips"
	}
	if dual == aws.DualStackEndpointStateEnabled {
		host += ".dualstack"
	}
	switch region := strings.ToLower(cfg.Region); {
	case strings.HasPrefix(region, "cn-"):
		return host + "." + region + ".amazonaws.com.cn"
	case strings.HasPrefix(region, "eusc-"):
		return host + "." + region + ".amazonaws.eu"
	default:
		return host + "." + region + ".amazonaws.com"
	}
}

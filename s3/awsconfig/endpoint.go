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

// bucketURL returns the bucket's base URL. endpoint and addressing are the parameters of the store's
// URL, and may be empty.
func bucketURL(cfg aws.Config, bucket, endpoint, addressing string) (string, error) {
	if endpoint == "" {
		endpoint = configuredEndpoint(cfg)
	}
	if endpoint == "" {
		endpoint = "https://" + awsHost(cfg)
		// AWS's wildcard certificate covers only one extra label, so the bucket goes into the host name
		// only if it is a plain label without dots.
		if addressing == "" && strings.Trim(bucket, "abcdefghijklmnopqrstuvwxyz0123456789-") == "" {
			addressing = "virtual"
		}
	}
	u, err := s3api.CleanURL(endpoint)
	if err != nil {
		return "", fmt.Errorf("the endpoint in AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL or the profile %w", err)
	}
	// Reject an endpoint that already includes the bucket. The server would treat the second copy of
	// the bucket's name as a part of the prefix, so this client and one with the right endpoint could
	// both hold the same lock.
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

// configuredEndpoint returns the configured S3 endpoint, or "". It uses the same precedence as the AWS
// tools: AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL, and then the corresponding two settings in the
// profile.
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

// awsHost returns the host name of AWS S3 in cfg's region.
func awsHost(cfg aws.Config) string {
	type variants interface {
		GetUseFIPSEndpoint(context.Context) (aws.FIPSEndpointState, bool, error)
		GetUseDualStackEndpoint(context.Context) (aws.DualStackEndpointState, bool, error)
	}
	var fips aws.FIPSEndpointState
	var dual aws.DualStackEndpointState
	for _, source := range cfg.ConfigSources { // the first source that has a setting wins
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

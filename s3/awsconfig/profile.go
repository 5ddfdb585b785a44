package awsconfig

import (
	"bytes"
	"context"
	"crypto/fips140"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/pawlock/pawl/internal/credential"
	"github.com/pawlock/pawl/storeurl"
)

// fetchTime is the timeout of one fetch of credentials. The AWS SDK gives a credential_process the
// same time.
const fetchTime = time.Minute

// load reads the settings of the AWS tools.
func load(ctx context.Context, u *storeurl.URL) (cfg aws.Config, err error) {
	if err := limitFiles(ctx, u.Get("profile")); err != nil {
		return cfg, err
	}
	own := new(process)
	fips140.WithoutEnforcement(func() { // the SDK uses SHA-1 to name the cache file of an SSO login
		cfg, err = config.LoadDefaultConfig(ctx, config.WithRegion(u.Get("region")), config.WithDefaultRegion(defaultRegion), config.WithSharedConfigProfile(u.Get("profile")),
			config.WithAssumeRoleCredentialOptions(func(o *stscreds.AssumeRoleOptions) { o.Client = roleClient{o.Client, own} }))
	})
	for _, source := range cfg.ConfigSources {
		if profile, ok := source.(config.SharedConfig); ok {
			for profile.Source != nil {
				profile = *profile.Source
			}
			own.command = profile.CredentialProcess
		}
	}
	cfg.Credentials = own.inPlaceOf(cfg.Credentials)
	return cfg, err
}

// newSource returns the credentials of u. Each fetch after the first reads the settings again,
// because a login writes new keys into them, and because each provider of the SDK has a cache.
func newSource(u *storeurl.URL, first aws.CredentialsProvider) *credential.Source[aws.Credentials] {
	return credential.NewSource(func(ctx context.Context) (keys aws.Credentials, expires time.Time, err error) {
		ctx, cancel := context.WithTimeout(ctx, fetchTime)
		defer cancel()
		provider := first
		if !credential.First(ctx) {
			// Don't fall back to the EC2 instance role: a settings file may look empty while it is being
			// written.
			if cfg, err := load(ctx, u); err == nil && (isLastResort(first) || !isLastResort(cfg.Credentials)) {
				provider = cfg.Credentials
			}
		}
		fips140.WithoutEnforcement(func() { keys, err = provider.Retrieve(ctx) }) // as in load
		if keys.CanExpire {
			expires = keys.Expires
		}
		return trimmed(keys), expires, err
	}, true)
}

// A process is a credentials provider that runs a profile's credential_process command. It replaces
// the SDK's own provider, under which the command could prompt in the middle of a job, and consume the
// job's standard input.
type process struct{ command string }

var logins = credential.Logins[aws.Credentials]{Expires: func(keys aws.Credentials) time.Time { return keys.Expires }}

// Retrieve implements aws.CredentialsProvider.
func (p *process) Retrieve(ctx context.Context) (aws.Credentials, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTime) // the credentials cache of an assumed role drops the caller's deadline
	defer cancel()
	shell, err := processcreds.DefaultNewCommandBuilder{Args: []string{p.command}}.NewCommand(ctx)
	if err != nil {
		return aws.Credentials{}, err
	}
	cmd := credential.Command(ctx, shell.Args[0], shell.Args[1:]...)
	return logins.Share(ctx, cmd, func() (aws.Credentials, error) {
		switch out, err := cmd.Output(); {
		case err != nil && ctx.Err() != nil:
			return aws.Credentials{}, errors.New("credential_process did not finish within a minute")
		case err != nil && !errors.Is(err, exec.ErrWaitDelay): // ErrWaitDelay is no failure: a browser that the command started may keep the pipe open
			return aws.Credentials{}, fmt.Errorf("error in credential_process: %w", err)
		default:
			return printedKeys(out)
		}
	})
}

// printedKeys parses the output of a credential_process. Its error never quotes that output.
func printedKeys(out []byte) (aws.Credentials, error) {
	if runtime.GOOS == "windows" { // cmd.exe's echo prints the backslashes of escaped quotes
		out = bytes.ReplaceAll(out, []byte(`\"`), []byte(`"`))
	}
	var r processcreds.CredentialProcessResponse
	if json.Unmarshal(out, &r) != nil || r.Version != 1 || r.AccessKeyID == "" || r.SecretAccessKey == "" {
		return aws.Credentials{}, errors.New("the output of credential_process is not in the JSON format that AWS specifies, with Version 1, AccessKeyId and SecretAccessKey")
	}
	return aws.Credentials{
		AccessKeyID: r.AccessKeyID, SecretAccessKey: r.SecretAccessKey, SessionToken: r.SessionToken, AccountID: r.AccountID,
		Source: processcreds.ProviderName, CanExpire: r.Expiration != nil, Expires: aws.ToTime(r.Expiration),
	}, nil
}

// inPlaceOf returns p if provider is the SDK's credential_process provider, and otherwise provider.
func (p *process) inPlaceOf(provider aws.CredentialsProvider) aws.CredentialsProvider {
	if aws.IsCredentialsProvider(provider, (*processcreds.Provider)(nil)) {
		return p
	}
	return provider
}

// A roleClient assumes an IAM role. If the role's source_profile has a credential_process, the
// roleClient runs that command with pawl's provider ([process]) instead of the SDK's.
type roleClient struct {
	next    stscreds.AssumeRoleAPIClient
	process *process
}

// AssumeRole implements stscreds.AssumeRoleAPIClient.
func (c roleClient) AssumeRole(ctx context.Context, in *sts.AssumeRoleInput, options ...func(*sts.Options)) (*sts.AssumeRoleOutput, error) {
	return c.next.AssumeRole(ctx, in, append(options, func(o *sts.Options) { o.Credentials = c.process.inPlaceOf(o.Credentials) })...)
}

package awsconfig

import (
	"cmp"
	"context"
	"os"

	"github.com/aws/aws-sdk-go-v2/config"

	"github.com/pawlock/pawl/internal/textfile"
)

// limitFiles returns an error if a file that the SDK would read whole for profile is too large.
func limitFiles(ctx context.Context, profile string) error {
	env, _ := config.NewEnvConfig() // the SDK reports a wrong variable or profile later
	settings := cmp.Or(env.SharedConfigFile, config.DefaultSharedConfigFilename())
	keys := cmp.Or(env.SharedCredentialsFile, config.DefaultSharedCredentialsFilename())
	token := os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
	if err := textfile.Check(textfile.MaxPEM, settings, keys, token, env.CustomCABundle, env.WebIdentityTokenFilePath); err != nil {
		return err
	}

	chosen, _ := config.LoadSharedConfigProfile(ctx, cmp.Or(profile, env.SharedConfigProfile, "default"), func(o *config.LoadSharedConfigOptions) {
		o.ConfigFiles, o.CredentialsFiles = ifRegular(settings), ifRegular(keys)
	})
	named := []string{chosen.CustomCABundle}
	for source := &chosen; source != nil; source = source.Source {
		named = append(named, source.WebIdentityTokenFile)
	}
	return textfile.Check(textfile.MaxPEM, named...)
}

// ifRegular returns a list that has name if it is a regular file. A pipe can be read only once, and the SDK
// still needs its text.
func ifRegular(name string) []string {
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
		return []string{} // nil would stand for the default files
	}
	return []string{name}
}

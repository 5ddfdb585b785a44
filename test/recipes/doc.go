// Package recipes runs the code in docs/reference/go.md that needs a library of others: goose,
// robfig/cron, gocron, asynq or singleflight. It also has the recipes that limit a crowd of callers,
// and runs the printed Go samples of the manual and the comments under faults.
package recipes

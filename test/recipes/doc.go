// Package recipes runs the code in docs/guides/recipes.md that needs a library of others: goose,
// robfig/cron, gocron or asynq.
package recipes

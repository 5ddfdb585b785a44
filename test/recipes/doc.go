// Package recipes runs the code in docs/guides/recipes.md that needs a library of others: goose,
// robfig/cron, gocron, asynq or singleflight. It also has the recipes that limit a crowd of callers.
package recipes

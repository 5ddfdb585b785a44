package redis

import (
	"context"
	"strings"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
)

// retention tells how long released keys stay, and asks whether the user may use the slot counters.
func (e *exam) retention(ctx context.Context, s *server) {
	const day = "each released key stays for a day"
	if len(e.URL.Nodes) > 0 {
		e.Found(redisRetention, doctor.Pass, s.name, "", day)
		return
	}
	// Redis 6 tries the commands. So this name is like that of a counter, but no counter has it.
	counter := ownPrefix + "fence:{" + e.prefix() + "%ZZZZ}"
	if strings.Contains(e.prefix(), "{") {
		counter = ownPrefix + "fence:" + e.prefix() + "%ZZZZ"
	}
	switch denied, err := s.denied(ctx, "get "+counter, "set "+counter+" x xx"); {
	case err != nil:
		e.Found(redisRetention, doctor.Unknown, s.name, "", "the server could not be asked without a script")
	case len(denied) > 0:
		e.Found(redisRetention, doctor.Warn, s.name, e.grant("~"+ownPrefix+"*"),
			"the user may not use the slot counters: %s, and after a step back of the clock its tokens can fall, unless all clients have retention=day", day)
	case e.URL.Get("retention") == "day":
		e.Found(redisRetention, doctor.Pass, s.name, "", day)
	default:
		e.Found(redisRetention, doctor.Pass, s.name, "", "released keys don't pile up; set retention=day if the clock may go back while clients before 0.4.0 share many keys")
	}
}

package clients

import "testing"

// testFastAPINestedLock checks that the service's own bug looks like neither a busy key nor an outage.
func testFastAPINestedLock(t *testing.T, e example) {
	const last = `@app.get("/metrics")`
	e = e.edited(t, last, `@app.post("/nested")
async def nested() -> None:
    async with locks.mutex("k"), locks.mutex("k"):
        pass

`+last)
	wantResponse(t, e.deploy(t).start().post("/nested"), "500 DeadlockError")
}

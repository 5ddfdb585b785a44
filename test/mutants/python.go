package main

// pythonMutants remove the rules that let Python's tasks share a connection, and that find a blocked event loop.
func pythonMutants() []mutant {
	in := func(name, file, old, new string, s suite) mutant {
		return mutant{"python: " + name, "clients/python/src/pawlock/" + file, []change{{old, new}}, s}
	}
	task := func(name string) suite { return suite{"test/clients", "TestPythonTasksShareOneConnection/" + name} }
	const link = "_transport/_link.py"
	protocol, blocked := suite{"test/clients", "TestOnePythonModule/test_link"}, suite{"test/clients", "TestOnePythonModule/test_blocked_loop"}
	fork := task("a_fork_that_cancels_inherited_tasks_withdraws_nothing")
	nested := suite{"test/clients", "TestOnePythonModule/test_nested_read"}
	return []mutant{
		in("a nested read lock warns in an outage", "_nested_read.py", "return False", "return True", nested),
		in("a nested read lock warns after the outer release", "_nested_read.py", " or not self._is_enclosed()", "", nested),
		in("a nested semaphore warns", "_lock.py", " and shares == math.inf", "", nested),
		in("a fork cancels its parent's request", link, "os.getpid() == self._pid and (on_response", "(on_response", protocol),
		in("a fork writes", link, "        if os.getpid() != self._pid:\n            return\n", "", protocol),
		in("a fork keeps the link open", link, "        link.close()\n", "        pass\n", task("a_fork_closes_its_parents_link")),
		in("a request after a refused upgrade counts as sent", link, "            self._return_requests_after(0)\n", "", protocol),
		in("a cancelled request is written", link, "if exchange not in self._open:", "if False:", protocol),
		in("a cancellation is not written", link, "if on_response and exchange.id:", "if False:", protocol),
		in("a written request counts as not sent", link, "response if exchange.id else None", "response if type(response) is tuple else None", protocol),
		in("a request to a dead server counts as sent", link, "            self._return_requests_after(earlier_id)", "            self._return_requests_after(self._last_id)", protocol),
		in("the reader overtakes a failing writer", link, "        self._writing.acquire(timeout=WAIT_FOR_WRITER)\n", "", protocol),
		in("a stopping server's last request counts as not sent", link, "0 < exchange.id <= last_id", "0 < exchange.id < last_id", protocol),
		in("a timeout counts from the queue", link, "self._last_id, now + exchange.timeout", "self._last_id, exchange.deadline", protocol),
		in("the reader does not write", link, "if not received or now >= next_flush:", "if False:", task("a_release_is_written_while_its_loop_is_blocked")),
		in("an observer runs in the reader", "_observer.py", "observer._never_blocks is not True", "False", task("a_slow_observer_delays_no_other_task")),
		in("a waiter without a thread stays queued", "_claim.py", "self._withdraw()\n        raise AbortedError if", "raise AbortedError if", task("a_waiter_that_gets_no_thread_withdraws")),
		in("a turn is kept", "_threadless.py", "        request.turn.leave(outcome if isinstance(outcome, UnavailableError) else None)\n", "", task("waiters_take_no_thread")),
		in("a fork withdraws its parent's claim", "_claim.py", "if self._is_inherited():", "if False:", fork),
		in("a fork starts its parent's next waiter", "_claim.py", "if not self._is_inherited():", "if True:", fork),
		in("a late grant is used", "_claim.py", "if is_too_late:", "if False:", task("a_late_grant_is_given_back")),
		in("a rejection on the link is forgotten", "_claim.py", "self._was_rejected = True", "pass", task("a_waiter_outlasts_a_denial_after_a_rejection")),
		in("a sent request is not withdrawn", "_claim.py", "self._last_wait = wait\n        timeout = ", "timeout = ", task("a_waiter_that_gets_no_thread_withdraws")),
		in("an unsent release is skipped", "_lease.py", "elif not isinstance(first_try, dict):", "elif isinstance(first_try, PawlError):", task("a_dead_child_hides_no_loss")),
		in("an interrupted acquire keeps its grant", "_tasks.py", "                _workers.start(give_back)", "                pass", task("an_interrupted_acquire_gives_its_grant_back")),
		in("a lease in a block does not count", "_task_leases.py", "is None:\n            return True", "is None:\n            return False", blocked),
		in("another loop's task counts", "_task_leases.py", "if self.loop() is not caller.loop:", "if False:", blocked),
		in("a lease keeps a dropped loop alive", "_task_leases.py", "weakref.ref(loop)", "lambda: loop", suite{"test/clients", "TestOnePythonModule/test_dropped_loop"}),
		in("a finished task counts", "_task_leases.py", " and not task.done()", "", blocked),
		in("a semaphore with room counts as full", "_task_leases.py", "len(stopped) < caller.shares", "not stopped", blocked),
		in("a releasing task counts", "_tasks.py", "    lease._set_owner(None)  #", "    pass  #", blocked),
	}
}

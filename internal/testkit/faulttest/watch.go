package faulttest

// Watch calls watch, the Watch method of a record.Watcher, and passes its events through the injector.
func Watch(in *Injector, watch func(key, id string) (<-chan struct{}, func()), key, id string) (<-chan struct{}, func()) {
	sent, stop := watch(key, id)
	if sent == nil {
		return nil, stop
	}
	stream, woken, stopped := in.Stream(), make(chan struct{}, 2), make(chan struct{})
	go func() {
		for {
			select {
			case _, open := <-sent:
				if !open {
					close(woken)
					return
				}
				for range min(stream.Copies("wake"), cap(woken)-len(woken)) {
					woken <- struct{}{}
				}
			case <-stopped:
				return
			}
		}
	}()
	return woken, func() { stop(); close(stopped) }
}

//go:build integration || full

package patroni

import "testing"

// cacheReadersScript lets two threads wait for Patroni's cache of etcd, and then loads the cache from a stand-in for etcd.
const cacheReadersScript = `
import threading
from unittest import mock
import pgha_cache
from patroni.dcs import etcd3
pgha_cache.install()

both_wait, never = threading.Semaphore(0), threading.Event()
def load(*args):
    both_wait.acquire()
    both_wait.acquire()
    return {'header': {'revision': '1'}}
dcs = mock.Mock(retry=load, config_path='c', leader_path='l', leader_optime_path='o', status_path='s', _name='n')
client = mock.Mock(watchprefix=lambda *args, **kwargs: never.wait())
client._kv_cache = etcd3.KVCache(dcs, client)

def read():
    with client._kv_cache.condition:
        both_wait.release()
        etcd3.PatroniEtcd3Client._wait_cache(client, 3600)
readers = [threading.Thread(target=read, daemon=True) for _ in range(2)]
for reader in readers:
    reader.start()
for reader in readers:
    reader.join(60)
print('still waiting:', sum(reader.is_alive() for reader in readers))
`

func TestLauncherWakesAllCacheReaders(t *testing.T) {
	runLauncherScript(t, cacheReadersScript, "still waiting: 0\n")
}

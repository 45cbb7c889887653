"""A framework and an operator on the public v1 HTTP API of Mesos, with nothing but the standard library."""

import asyncio
import json


class HttpError(Exception):
    """An answer that is no success."""


class Connection(object):
    """A kept-alive connection for calls, one at a time."""

    def __init__(self, master, context=None):
        self._context = context
        self._host, _, self._port = master.partition(':')
        self._streams = None
        self._turn = asyncio.Lock()

    async def call(self, path, body=None, headers=()):
        """The body of the answer to a POST, or to a GET without a body."""
        async with self._turn:
            if self._streams is None:
                self._streams = await asyncio.open_connection(self._host, int(self._port), ssl=self._context)
            reader, writer = self._streams
            send(writer, path, body, headers)
            status, head = await read_head(reader)
            data = b''
            if 'chunked' in head.get('transfer-encoding', ''):
                async for chunk in chunks(reader):
                    data += chunk
            else:
                data = await reader.readexactly(int(head.get('content-length', 0)))
        if not 200 <= status < 300:
            raise HttpError('%s answered %d: %s' % (path, status, data.decode(errors='replace')))
        return json.loads(data.decode()) if data and b'{' in data[:1] else None

    def close(self):
        if self._streams:
            self._streams[1].close()


def send(writer, path, body, headers=()):
    head = ['%s %s HTTP/1.1' % ('GET' if body is None else 'POST', path), 'Host: master',
            'Accept: application/json']
    head += ['%s: %s' % header for header in headers]
    data = b''
    if body is not None:
        data = json.dumps(body).encode()
        head += ['Content-Type: application/json', 'Content-Length: %d' % len(data)]
    writer.write('\r\n'.join(head + ['', '']).encode() + data)


async def read_head(reader):
    lines = (await reader.readuntil(b'\r\n\r\n')).decode().split('\r\n')
    headers = dict(line.lower().split(': ', 1) for line in lines[1:] if ': ' in line)
    return int(lines[0].split()[1]), headers


async def chunks(reader):
    while True:
        size = int(await reader.readline(), 16)
        chunk = await reader.readexactly(size)
        await reader.readline()
        if not size:
            return
        yield chunk


async def events(reader):
    """The records of a subscription."""
    buffer = b''
    async for chunk in chunks(reader):
        buffer += chunk
        while b'\n' in buffer:
            length, _, rest = buffer.partition(b'\n')
            if len(rest) < int(length):
                break
            yield json.loads(rest[:int(length)].decode())
            buffer = rest[int(length):]


class Framework(object):
    """A subscribed framework. Whoever makes it gives a coroutine that answers each of its offers.

    With an `ssl.SSLContext` it uses HTTPS.
    """

    def __init__(self, master, name, role, answer, context=None):
        self.name = name
        self.role = role
        self._master = master
        self._answer = answer
        self._context = context
        self._calls = Connection(master, context)
        # Acknowledgements do not hold up the answers to offers.
        self._acknowledgements = Connection(master, context)
        self._acknowledging = set()
        self._n_tasks = 0
        # Offers that are declined with the next call, by refuse_seconds.
        self._declined = {}

    async def subscribe(self, **fields):
        """`fields` are further ones of its FrameworkInfo. With an `id`, it takes the place of that framework."""
        host, _, port = self._master.partition(':')
        reader, self._stream = await asyncio.open_connection(host, int(port), limit=1 << 24, ssl=self._context)
        info = {'user': 'root', 'name': self.name, 'roles': [self.role],
                'capabilities': [{'type': 'MULTI_ROLE'}], **fields}
        body = {'type': 'SUBSCRIBE', 'subscribe': {'framework_info': info}}
        if 'id' in info:
            body['framework_id'] = info['id']
        send(self._stream, '/api/v1/scheduler', body)
        status, head = await read_head(reader)
        if status != 200:
            raise HttpError('SUBSCRIBE was answered with %d' % status)
        self._headers = [('Mesos-Stream-Id', head['mesos-stream-id'])]
        self._events = events(reader)
        event = await self._events.__anext__()
        if event['type'] != 'SUBSCRIBED':
            raise HttpError('%s cannot subscribe: %s' % (self.name, event))
        self.id = event['subscribed']['framework_id']
        self.reading = asyncio.ensure_future(self._read())

    async def _read(self):
        async for event in self._events:
            if event['type'] == 'OFFERS':
                for offer in event['offers']['offers']:
                    await self._answer(self, offer)
                await self.send_declines()
            elif event['type'] == 'UPDATE':
                status = event['update']['status']
                if status.get('uuid'):
                    fields = {key: status[key] for key in ('agent_id', 'task_id', 'uuid')}
                    call = self._call('ACKNOWLEDGE', fields, self._acknowledgements)
                    self._acknowledging.add(asyncio.ensure_future(call))

    async def call(self, kind, **fields):
        await self.send_declines()
        await self._call(kind, fields)

    async def _call(self, kind, fields, connection=None):
        body = {'type': kind, 'framework_id': self.id}
        if fields:
            body[kind.lower()] = fields
        await (connection or self._calls).call('/api/v1/scheduler', body, self._headers)

    def decline(self, offer, refuse_seconds=0):
        """Together with others of its event, so that there is no allocation between them."""
        self._declined.setdefault(refuse_seconds, []).append(offer['id'])

    async def send_declines(self):
        """Sends what was declined since the last call."""
        declined, self._declined = self._declined, {}
        for refuse_seconds, offers in declined.items():
            await self._call('DECLINE', {'offer_ids': offers,
                                         'filters': {'refuse_seconds': refuse_seconds}})

    async def launch(self, offer, cpus, mem, command='exec sleep 1000'):
        """One task; the rest is not refused."""
        self._n_tasks += 1
        name = 'task-%d' % self._n_tasks
        resources = [{'name': what, 'type': 'SCALAR', 'scalar': {'value': amount},
                      'allocation_info': {'role': self.role}}
                     for what, amount in (('cpus', cpus), ('mem', mem))]
        task = {'name': name, 'task_id': {'value': name}, 'agent_id': offer['agent_id'],
                'command': {'value': command}, 'resources': resources}
        launch = {'type': 'LAUNCH', 'launch': {'task_infos': [task]}}
        await self.call('ACCEPT', offer_ids=[offer['id']], operations=[launch],
                        filters={'refuse_seconds': 0})

    async def end(self):
        """Ends it with its tasks, if the master still knows it."""
        self._stop_reading()
        try:
            await self.call('TEARDOWN')
        except (OSError, EOFError, HttpError):
            pass
        self.close()

    def close(self):
        """Disconnects without a call."""
        self._stop_reading()
        self._stream.close()
        self._calls.close()
        self._acknowledgements.close()

    def _stop_reading(self):
        for running in [self.reading] + list(self._acknowledging):
            running.cancel()


def amount(offer, name):
    """How much of a scalar an offer has."""
    return sum(resource['scalar']['value'] for resource in offer['resources']
               if resource['name'] == name)

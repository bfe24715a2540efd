using System.Collections.Concurrent;
using System.IO.Pipelines;
using System.Net;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Replica;
using GrainKeeper.Silo.Membership;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.Logging.Abstractions;
using Orleans.Runtime;

namespace GrainKeeper.Cluster.Tests.Peers;

/// <summary>Servers 1 and 2 with in-memory connections, in the state after the handshake.</summary>
internal sealed class PeerTransportHarness : IAsyncDisposable
{
    private readonly List<(DefaultConnectionContext[] Ends, Task[] Sessions)> _connections = [];
    private readonly PeerTracker[] _peers;

    public PeerTransportHarness(PeerLinkOptions? options = null)
    {
        // The timeouts are long, so that a pause of the test process loses no message.
        options ??= new PeerLinkOptions { ConnectTimeout = 60_000, BatchTimeout = 60_000 };
        _peers = [.. new[] { 1, 2 }.Select(id => new PeerTracker(
            new ServerId(id), Two(), new NullPeerRegistry(), new PeerTransport(new ServerId(id), options, NullLogger<PeerTransport>.Instance), NullLogger<PeerTracker>.Instance))];
        Array.ForEach(_peers, p => p.SetSelfActive());
    }

    /// <summary>Opens a tree's streams at a server.</summary>
    public (ReplicaPeers Peers, RecordingStreamHandler Replica) Open(int server, string tree)
    {
        var recordingStreamHandler = new RecordingStreamHandler();
        return (new ReplicaPeers(_peers[server - 1].Transport, tree, Zxid.Zero, recordingStreamHandler), recordingStreamHandler);
    }

    /// <summary>Adds another connection between the two servers.</summary>
    /// <param name="dialler">The server that has opened the connection. One connection per direction is kept.</param>
    /// <param name="capacity">The number of unread bytes at which a writer has to wait.</param>
    public void Connect(int dialler, int capacity = 65_536)
    {
        var pipes = new[] { Make(capacity), Make(capacity) };
        var ends = new[] { End(pipes[0].Reader, pipes[1].Writer), End(pipes[1].Reader, pipes[0].Writer) };
        _connections.Add((ends, [.. Enumerable.Range(0, 2).Select(i => HelloSession.RunAsync(ends[i], new HelloPipe(ends[i].Transport), Identity(2 - i), dialler == i + 1, _peers[i]))]));
    }

    /// <summary>Breaks the oldest connection.</summary>
    public async Task BreakAsync()
    {
        var (ends, sessions) = _connections[0];
        _connections.RemoveAt(0);
        foreach (var end in ends)
        {
            await end.Transport.Output.CompleteAsync(new IOException("broken"));
            await end.Transport.Input.CompleteAsync(new IOException("broken"));
        }

        await Task.WhenAll(sessions).WaitAsync(TimeSpan.FromSeconds(30)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    public async ValueTask DisposeAsync()
    {
        while (_connections.Count > 0)
        {
            await BreakAsync();
        }

        foreach (var peers in _peers)
        {
            await peers.DisposeAsync();
            peers.Transport.Dispose();
        }
    }

    private static Pipe Make(int capacity) => new(new PipeOptions(pauseWriterThreshold: capacity, resumeWriterThreshold: capacity / 2, useSynchronizationContext: false));

    private static DefaultConnectionContext End(PipeReader input, PipeWriter output) => new("rig") { Transport = new DuplexPipe(input, output) };

    private static HelloIdentity Identity(int server) =>
        new("rig", new ServerId(server), new ServerId(3 - server), SiloAddress.New(new IPEndPoint(IPAddress.Loopback, 10_000 + server), 7), ListDigest: 0, new byte[HelloProtocol.NonceBytes]);

    private static EnsembleDirectory Two() =>
        new([], new QuorumConfiguration(Zxid.Zero, [new Member(new ServerId(1), MemberRole.Participant, 1, null), new Member(new ServerId(2), MemberRole.Participant, 1, null)]), directory: null);

    /// <summary>Records the events of a replica in order: the sequence numbers of messages, and −1 for a lost stream.</summary>
    internal sealed class RecordingStreamHandler : IReplicaStreamHandler
    {
        public ConcurrentQueue<long> Received { get; } = new();

        /// <summary>Called immediately for each received message.</summary>
        public Action<long>? OnReceived { get; set; }

        /// <summary>Whether the replica accepts messages.</summary>
        public bool HasCapacity { get; set; } = true;

        /// <summary>Returns whether the replica has a backlog.</summary>
        public Func<bool> Backlog { get; set; } = () => false;

        public bool HasBacklog => Backlog();

        public bool TryReceiveMessages(ServerId from, IReadOnlyList<ZabEnvelope> messages, int bytes)
        {
            if (HasCapacity)
            {
                foreach (var message in messages)
                {
                    OnReceived?.Invoke(message.Sequence);
                    Received.Enqueue(message.Sequence);
                }
            }

            return HasCapacity;
        }

        /// <summary>The number of notifications about received parts of a message.</summary>
        public int Parts { get; private set; }

        public void OnPartialMessage(ServerId from) => Parts++;

        public void OnStreamLost(ServerId peer, string reason) => Received.Enqueue(-1);

        public Task ExpectReceivedAsync(params long[] expected) =>
            Eventually.Is(() => Received.SequenceEqual(expected), () => $"received {string.Join(' ', Received)} instead of {string.Join(' ', expected)}");
    }
}

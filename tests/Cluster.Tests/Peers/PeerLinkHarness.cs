using System.Buffers;
using System.Buffers.Binary;
using System.Collections.Concurrent;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Peers;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Cluster.Tests.Peers;

/// <summary>A link from server 1 to server 2 with its receiver. The test determines the outcome of each call between them.</summary>
internal sealed class PeerLinkHarness : IPeerLinkListener, IPeerLiveness, IAsyncDisposable
{
    private static readonly ServerId Receiver = new(2);
    private static readonly PeerLinkSigner Signer = new("the secret of the rig"u8.ToArray(), "rig", "root", "numbers");
    private readonly Lock _lock = new();
    private readonly PeerLink _link;
    private readonly QuorumConfiguration _configuration = new(Zxid.Zero, [new Member(new ServerId(1), MemberRole.Participant), new Member(Receiver, MemberRole.Participant)]);
    private CancellationTokenSource _down = new();
    private PeerReceiver<int> _receiver;
    private long _incarnation = 70;
    private long _time;
    private int _period = 1;
    private bool _up = true;

    public PeerLinkHarness(PeerLinkOptions? options = null)
    {
        _receiver = MakeReceiver();
        Wire = Deliver;
        _link = new PeerLink(
            new PeerLinkIdentity(new ServerId(1), 5, Zxid.Zero, Signer), Receiver, probes: false,
            options ?? new PeerLinkOptions { CallTimeout = 50, BatchTimeout = 20_000, RetryDelay = 1, ConnectTimeout = 200, MaxBatchBytes = 1024 },
            this, batch => Wire(batch), this, NullLogger.Instance);
    }

    public event Action<PeerLivenessChange>? PeerUp;

    public event Action<PeerLivenessChange>? PeerDown;

    /// <summary>Handles a call of the link. By default the receiver gets the batch and answers.</summary>
    public Func<PeerBatch, Task<PeerBatchAck>> Wire { get; set; }

    /// <summary>The messages that the receiver has delivered, in order.</summary>
    public ConcurrentQueue<int> Received { get; } = new();

    /// <summary>The number of received batches that started a new link in place of an earlier one.</summary>
    public int NewLinks { get; private set; }

    /// <summary>The reasons why the link broke, in order.</summary>
    public ConcurrentQueue<string> Lost { get; } = new();

    public long Breaks => _link.Breaks;

    /// <summary>Advances the receiver's clock by a time in ms.</summary>
    public void Pass(long time) => Interlocked.Add(ref _time, time);

    public void Send(int first, int count)
    {
        for (var i = first; i < first + count; i++)
        {
            _link.Send(i, static (output, value) =>
            {
                BinaryPrimitives.WriteInt32BigEndian(output.GetSpan(4), value);
                output.Advance(4);
            });
        }
    }

    /// <summary>Returns the proof that a link of server 1 sends with its batches.</summary>
    public static byte[] ProofOf(long incarnation, int sender = 1) =>
        Signer.Sign(new ServerId(sender), Receiver, incarnation, Zxid.Zero);

    public Task<PeerBatchAck> Deliver(PeerBatch batch)
    {
        lock (_lock)
        {
            return Task.FromResult(_receiver.Deliver(batch));
        }
    }

    /// <summary>Restarts the receiver, which then has no state of the link.</summary>
    public void RestartReceiver()
    {
        lock (_lock)
        {
            _incarnation++;
            _receiver = MakeReceiver();
        }
    }

    public void Down()
    {
        _up = false;
        _down.Cancel();
        PeerDown?.Invoke(new PeerLivenessChange(Receiver, 1, _period, "test"));
    }

    public void Up()
    {
        _down = new CancellationTokenSource();
        _up = true;
        PeerUp?.Invoke(new PeerLivenessChange(Receiver, 1, ++_period, "test"));
    }

    public Task ReceiveAsync(int count) => Eventually.Is(() => Received.Count >= count, () => $"{Received.Count} of {count} received; lost: {string.Join("; ", Lost)}");

    public Task BreakAsync() => Eventually.Is(() => !Lost.IsEmpty, () => $"the link did not break; {Received.Count} received");

    bool IPeerLiveness.IsUp(ServerId peer) => _up;

    CancellationToken IPeerLiveness.DownToken(ServerId peer) => _down.Token;

    void IPeerLinkListener.LinkLost(ServerId peer, string reason) => Lost.Enqueue(reason);

    void IPeerLinkListener.LinkConnected(ServerId peer) => Assert.Fail("this link does not probe");

    public async ValueTask DisposeAsync()
    {
        await _link.DisposeAsync();
        _down.Dispose();
    }

    private PeerReceiver<int> MakeReceiver() => new(
        new PeerLinkIdentity(Receiver, _incarnation, Zxid.Zero, Signer),
        _configuration.Contains,
        bytes => bytes.Length == 4 && BinaryPrimitives.ReadInt32BigEndian(bytes.Span) is >= 0 and var value ? value : throw new FormatException("no number"),
        batch =>
        {
            NewLinks += batch.NewLink ? 1 : 0;
            foreach (var message in batch.Messages)
            {
                Received.Enqueue(message);
            }

            return true;
        },
        NullLogger.Instance,
        () => Interlocked.Read(ref _time));
}

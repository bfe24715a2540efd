using System.Collections.Concurrent;
using System.Security.Cryptography;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Peers;

namespace GrainKeeper.Grains.Transactions;

/// <summary>Signs this server's batches and verifies those of other servers. Thread-safe.</summary>
/// <param name="self">This server.</param>
/// <param name="signer">Creates the proofs.</param>
internal sealed class CommitBatchAuthenticator(ServerId self, PeerLinkSigner signer)
{
    private readonly ConcurrentDictionary<(ServerId Sender, long Incarnation), byte[]> _proven = new();

    // Identifies this sender's proofs. It is random, not increasing, because these messages need no order.
    private readonly long _start = RandomNumberGenerator.GetInt32(int.MaxValue) + 1L;
    private long _batches;

    /// <summary>Returns a function that creates batches for a server from a number of messages and their payload.</summary>
    public Func<int, byte[], CommitBatch> WrapperFor(ServerId receiver)
    {
        var proof = signer.Sign(self, receiver, _start, Zxid.Zero);
        return (count, payload) => new CommitBatch(self.Value, _start, count, payload, proof)
        {
            Number = Interlocked.Increment(ref _batches),
        };
    }

    /// <summary>Whether the sender named in a batch has signed it.</summary>
    public bool IsProven(CommitBatch batch)
    {
        if (batch.Proof is null)
        {
            return false;
        }

        // Only proven incarnations are cached, never those of unknown senders.
        var sender = new ServerId(batch.Sender);
        if (_proven.TryGetValue((sender, batch.SenderIncarnation), out var known))
        {
            return CryptographicOperations.FixedTimeEquals(known, batch.Proof);
        }

        var expected = signer.Sign(sender, self, batch.SenderIncarnation, Zxid.Zero);
        var proven = CryptographicOperations.FixedTimeEquals(expected, batch.Proof);
        if (proven)
        {
            foreach (var older in _proven.Keys.Where(k => k.Sender == sender))
            {
                _proven.TryRemove(older, out _);
            }

            _proven[(sender, batch.SenderIncarnation)] = expected;
        }

        return proven;
    }
}

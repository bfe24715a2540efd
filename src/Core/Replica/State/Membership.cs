using System.Buffers;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.State;

/// <summary>The membership that a reconfiguration puts in force.</summary>
/// <param name="Quorum">The servers and their votes. The version is the reconfiguration's zxid.</param>
/// <param name="Text">
/// The server list with addresses and version, as in <c>/zookeeper/config</c>. The memory must not change afterwards.
/// </param>
internal sealed record Membership(QuorumConfiguration Quorum, ReadOnlyMemory<byte> Text)
{
    /// <summary>Parses a server list with a version.</summary>
    /// <exception cref="FormatException">The text is not a valid server list with a version, or its servers cannot form a quorum.</exception>
    public static Membership Parse(string text)
    {
        var list = MembershipListFormat.Parse(text);
        try
        {
            return list.Version > Zxid.Zero
                ? new Membership(list.ToQuorum(), Encoding.UTF8.GetBytes(text))
                : throw new FormatException("the server list has no version");
        }
        catch (ArgumentException e)
        {
            throw new FormatException("the server list is not valid: " + e.Message, e);
        }
    }

    /// <summary>
    /// Encodes the transaction of a reconfiguration: first the quorum configuration, which ZAB reads, then the change of the tree.
    /// </summary>
    internal static byte[] Compose(QuorumConfiguration quorum, ReadOnlySpan<byte> change)
    {
        var payload = new ArrayBufferWriter<byte>(256 + change.Length);
        QuorumConfigurationCodec.Encode(payload, quorum);
        payload.Write(change);
        return payload.WrittenSpan.ToArray();
    }

    /// <summary>Returns the part of a transaction that changes the tree.</summary>
    /// <exception cref="FormatException">The transaction is a reconfiguration without a configuration.</exception>
    public static ReadOnlySpan<byte> ChangeOf(Txn txn) => ChangeOf(txn.Kind, txn.Payload.Span);

    /// <summary>Returns the part of a transaction that changes the tree.</summary>
    /// <param name="kind">The transaction's kind for ZAB.</param>
    /// <param name="payload">The transaction's payload.</param>
    /// <exception cref="FormatException">The transaction is a reconfiguration without a configuration.</exception>
    public static ReadOnlySpan<byte> ChangeOf(TxnKind kind, ReadOnlySpan<byte> payload)
    {
        if (kind != TxnKind.Reconfiguration)
        {
            return payload;
        }

        QuorumConfigurationCodec.Decode(payload, out var length);
        return payload[length..];
    }

    /// <summary>Reads the membership from a reconfiguration. Its version is the reconfiguration's zxid.</summary>
    /// <exception cref="FormatException">The transaction does not contain a membership.</exception>
    internal static Membership Of(Zxid zxid, ReadOnlySpan<byte> payload)
    {
        var quorum = QuorumConfigurationCodec.Decode(payload, out var length);
        var reader = new TxnReader(payload[length..]);
        return reader.MoveNext(out var change) && change.Type == Jute.OpCode.Reconfig
            ? new Membership(new QuorumConfiguration(zxid, quorum.Members), change.Data.ToArray())
            : throw new FormatException($"reconfiguration {zxid} does not set the server list");
    }
}

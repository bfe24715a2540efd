using System.Buffers;
using GrainKeeper.Contracts.Restore;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Grains.Trees;

/// <summary>A request of a restore, or a part of one.</summary>
/// <param name="Type">The operation.</param>
/// <param name="Body">Its record. For a multi that is not combined yet: the operations without the end marker.</param>
/// <param name="First">The path of the first changed node, for errors.</param>
internal readonly record struct RestoreBatch(OpCode Type, ReadOnlyMemory<byte> Body, string First)
{
    private const int MaxChanges = 500;
    private const int MaxBytes = 64 * 1024;

    /// <summary>Combines consecutive changes into multis. A large change or a setACL stays a request.</summary>
    /// <param name="changes">The changes, in order.</param>
    /// <param name="maxFrame">The maximum size of a request in bytes.</param>
    public static IEnumerable<RestoreBatch> Combine(IEnumerable<RestoreBatch> changes, int maxFrame)
    {
        var max = Math.Min(MaxBytes, maxFrame - RestoreRequests.MultiOverhead);
        var (body, count, first) = (new ArrayBufferWriter<byte>(), 0, string.Empty);
        foreach (var change in changes)
        {
            var size = MultiHeader.Size + change.Body.Length;
            var isAlone = change.Type == OpCode.SetAcl || (size > max && change.Type != OpCode.Multi);
            if (count > 0 && (isAlone || count == MaxChanges || body.WrittenCount + size > max))
            {
                yield return End(body, first);
                (body, count) = (new ArrayBufferWriter<byte>(), 0);
            }

            if (isAlone)
            {
                yield return change;
                continue;
            }

            first = count++ == 0 ? change.First : first;
            if (change.Type != OpCode.Multi)
            {
                MultiHeader.Request(change.Type).Write(new JuteWriter(body));
            }

            body.Write(change.Body.Span);
        }

        if (count > 0)
        {
            yield return End(body, first);
        }
    }

    private static RestoreBatch End(ArrayBufferWriter<byte> body, string first)
    {
        MultiHeader.End.Write(new JuteWriter(body));
        return new RestoreBatch(OpCode.Multi, body.WrittenMemory, first);
    }
}

using System.Buffers;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Restore;
using GrainKeeper.Core.Jute;
using GrainKeeper.Platform.Calls;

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
        return new RestoreBatches<RestoreBatch>(MaxChanges, max).Of(changes, SizeOf)
            .Select(batch => batch is [{ Type: not OpCode.Multi } only] && SizeOf(only) > max ? only : Join(batch));
    }

    // No multi can contain a setACL.
    private static int SizeOf(RestoreBatch change) =>
        change.Type == OpCode.SetAcl ? int.MaxValue : MultiHeader.Size + change.Body.Length;

    private static RestoreBatch Join(List<RestoreBatch> changes)
    {
        var body = new ArrayBufferWriter<byte>();
        foreach (var change in changes)
        {
            if (change.Type != OpCode.Multi)
            {
                MultiHeader.Request(change.Type).Write(new JuteWriter(body));
            }

            body.Write(change.Body.Span);
        }

        MultiHeader.End.Write(new JuteWriter(body));
        return new RestoreBatch(OpCode.Multi, body.WrittenMemory, changes[0].First);
    }
}

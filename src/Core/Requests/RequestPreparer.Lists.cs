using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Requests;

/// <content>Lists of operations: multis, and the operations of a tree in an atomic commit.</content>
internal sealed partial class RequestPreparer
{
    /// <summary>
    /// Creates the error transaction of a request that fails as a whole before it is prepared. It uses
    /// up a zxid, like every request that fails.
    /// </summary>
    /// <param name="request">The request. It must be well-formed.</param>
    /// <param name="code">The error.</param>
    /// <param name="part">In a multi, the operation that causes the error.</param>
    /// <param name="wall">Milliseconds since the Unix epoch.</param>
    public ReadOnlyMemory<byte> Reject(in WriteRequest request, ErrorCode code, int part, long wall)
    {
        _scratch.Clear();
        var writer = new TxnWriter(_scratch);
        if (request.Type == OpCode.Multi)
        {
            writer.Begin(HeaderOf(request, OpCode.Multi, wall));
            var reader = new JuteReader(request.Body.Span);
            for (var i = 0; MultiHeader.Read(ref reader) is { Done: false, Type: var type }; i++)
            {
                WriteRequestFormat.Skip(type, ref reader);
                writer.Error(ErrorOf(i, part, code));
            }
        }
        else
        {
            writer.Begin(HeaderOf(request, OpCode.Error, wall));
            writer.Error(code);
        }

        writer.End();
        return _slabAllocator.Take(_scratch);
    }

    /// <summary>Creates the error transaction of a failed request when the body of the request is no longer available.</summary>
    /// <param name="request">The request.</param>
    /// <param name="code">The error.</param>
    /// <param name="wall">Milliseconds since the Unix epoch.</param>
    public ReadOnlyMemory<byte> RejectUnparsed(in WriteRequest request, ErrorCode code, long wall)
    {
        _scratch.Clear();
        var writer = new TxnWriter(_scratch);
        writer.Begin(HeaderOf(request, OpCode.Error, wall));
        writer.Error(code);
        writer.End();
        return _slabAllocator.Take(_scratch);
    }

    /// <summary>Validates the operations of a transaction as a multi. Nothing is changed.</summary>
    /// <param name="request">The operations as a multi without a session.</param>
    /// <param name="zxid">Any zxid.</param>
    /// <param name="wall">Milliseconds since the Unix epoch.</param>
    /// <param name="part">The operation that fails.</param>
    /// <param name="inherited">Receives the ACL of each create that asks for its parent's.</param>
    /// <returns>Its error; <see cref="ErrorCode.Ok"/> when all succeed.</returns>
    public ErrorCode DryRun(
        in WriteRequest request, Zxid zxid, long wall, out int part, Queue<AclList>? inherited = null)
    {
        // FinishPrepared will write a header and a key before the operations, and it must not fail. So the dry run counts their maximum size towards
        // the size limit of the transaction.
        const int MaxFinishPrefix = 512;
        _scratch.Clear();
        _scratch.GetSpan(MaxFinishPrefix);
        _scratch.Advance(MaxFinishPrefix);
        var reader = new JuteReader(request.Body.Span);
        part = -1;
        (_isDryRun, _inheritedInDryRun) = (true, inherited);
        try
        {
            return RunList(request, ref reader, new TxnWriter(_scratch), zxid, wall, keep: false, out part, out _);
        }
        catch (JuteFormatException)
        {
            return ErrorCode.MarshallingError;
        }
        finally
        {
            (_isDryRun, _inheritedInDryRun) = (false, null);
        }
    }

    /// <summary>Creates the transaction that applies prepared operations, or releases their locks.</summary>
    /// <param name="key">The encoded key of the transaction and the role.</param>
    /// <param name="request">
    /// The validated operations, with paths that have been locked since; null when the transaction is aborted.
    /// </param>
    /// <param name="zxid">The zxid that the transaction will have.</param>
    /// <param name="wall">Milliseconds since the Unix epoch.</param>
    public ReadOnlyMemory<byte> FinishPrepared(ReadOnlySpan<byte> key, in WriteRequest? request, Zxid zxid, long wall)
    {
        _scratch.Clear();
        var writer = new TxnWriter(_scratch);
        writer.Begin(new TxnHeader(0, 0, wall, OpCode.CommitFinish));
        writer.CommitFinish(key);
        if (request is { } operations)
        {
            var reader = new JuteReader(operations.Body.Span);
            var code = RunList(operations, ref reader, writer, zxid, wall, keep: true, out var part, out _);
            Invariant.That(code == ErrorCode.Ok, $"operation {part} of a prepared transaction fails with {code}, although its paths were locked");
        }

        writer.End();
        return _slabAllocator.Take(_scratch);
    }

    private ErrorCode Multi(in WriteRequest request, ref JuteReader reader, TxnWriter writer, Zxid zxid, long wall)
    {
        var start = _scratch.Length;
        var code = RunList(request, ref reader, writer, zxid, wall, keep: true, out var failed, out var total);
        if (code == ErrorCode.MarshallingError && failed < 0)
        {
            return code;
        }

        if (code != ErrorCode.Ok)
        {
            _scratch.TruncateTo(start);
            for (var i = 0; i < total; i++)
            {
                writer.Error(ErrorOf(i, failed, code));
            }
        }

        return ErrorCode.Ok;
    }

    /// <summary>Prepares operations in order, each on top of the changes of the earlier ones.</summary>
    /// <returns>
    /// The first error, or <see cref="ErrorCode.Ok"/>. The changes are undone after an error, and also when <paramref name="keep"/> is false.
    /// </returns>
    private ErrorCode RunList(
        in WriteRequest request, ref JuteReader reader, TxnWriter writer, Zxid zxid, long wall, bool keep, out int failed, out int total)
    {
        total = 0;
        failed = -1;
        var code = ErrorCode.Ok;
        var wellFormed = false;
        var capacity = dataCapacityTracker.Available;
        changes.BeginMulti();
        try
        {
            while (MultiHeader.Read(ref reader) is { Done: false, Type: var type })
            {
                if (!WriteRequestFormat.IsMultiPart(type))
                {
                    failed = -1;
                    return ErrorCode.MarshallingError;
                }

                if (code == ErrorCode.Ok)
                {
                    code = Operation(type, request, ref reader, writer, zxid, wall);
                    if (code == ErrorCode.Ok && IsTxnTooLarge)
                    {
                        code = type == OpCode.RemoveRecursive ? ErrorCode.NotEmpty : ErrorCode.BadArguments;
                    }

                    failed = code == ErrorCode.Ok ? -1 : total;
                }
                else
                {
                    WriteRequestFormat.Skip(type, ref reader);
                }

                total++;
            }

            wellFormed = true;
        }
        finally
        {
            _temporary = default;
            if (wellFormed && failed < 0 && keep)
            {
                changes.EndMulti();
            }
            else
            {
                changes.RollBackMulti();
                dataCapacityTracker.Set(capacity);
            }
        }

        return code;
    }

    private static ErrorCode ErrorOf(int part, int failed, ErrorCode code) =>
        part < failed ? ErrorCode.Ok : part == failed ? code : ErrorCode.RuntimeInconsistency;
}

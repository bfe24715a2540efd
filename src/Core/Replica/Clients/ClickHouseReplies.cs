using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>
/// Builds the replies to the write operations that ClickHouse Keeper has added to ZooKeeper's protocol, whether sent alone or in a multi. The transaction
/// of such a request is an ordinary multi. In it, each Keeper operation appears as the creates and deletes that it caused, followed by a check that marks
/// its end. The reply is derived from the request and from the results of the transaction, which are the same in every server's reply cache.
/// </summary>
internal static class ClickHouseReplies
{
    /// <summary>Whether a request contains such an operation.</summary>
    /// <param name="type">The request's type.</param>
    /// <param name="body">Its body. If the body is malformed, the return value does not matter, because the request fails as a whole.</param>
    public static bool IsNeeded(OpCode type, ReadOnlySpan<byte> body)
    {
        if (type != OpCode.Multi)
        {
            return WriteRequestFormat.IsKeeperWrite(type);
        }

        try
        {
            var reader = new JuteReader(body);
            while (MultiHeader.Read(ref reader) is { Done: false, Type: var part })
            {
                if (WriteRequestFormat.IsKeeperWrite(part))
                {
                    return true;
                }

                WriteRequestFormat.Skip(part, ref reader);
            }
        }
        catch (JuteFormatException)
        {
            return false;
        }

        return false;
    }

    /// <summary>Writes the body of the reply.</summary>
    /// <param name="type">The request's type.</param>
    /// <param name="request">Its body.</param>
    /// <param name="results">The results of the transaction, as in the reply to a multi.</param>
    /// <param name="writer">The destination.</param>
    /// <param name="error">The error in the header of the reply. The reply has no body in that case.</param>
    /// <returns>False if the results belong to another request: a client has used the number of an earlier write again.</returns>
    public static bool TryWrite(OpCode type, ReadOnlySpan<byte> request, ReadOnlySpan<byte> results, JuteWriter writer, out ErrorCode error)
    {
        try
        {
            error = Write(type, request, results, writer);
            return true;
        }
        catch (JuteFormatException)
        {
            error = ErrorCode.MarshallingError;
            return false;
        }
    }

    /// <summary>Skips the results of one operation of ClickHouse Keeper.</summary>
    /// <returns>Whether it has changed anything.</returns>
    /// <exception cref="JuteFormatException">These are not the results of such an operation.</exception>
    public static bool SkipChanges(ref JuteReader results)
    {
        var isChanged = false;
        while (SkipResult(ref results) != OpCode.Check)
        {
            isChanged = true;
        }

        return isChanged;
    }

    /// <summary>The error of a transaction that consists of a single ClickHouse Keeper operation; null if it succeeded. A failed multi has an error for each operation.</summary>
    public static ErrorCode? ErrorOf(ReadOnlySpan<byte> results)
    {
        var reader = new JuteReader(results);
        return MultiHeader.Read(ref reader) is { Type: OpCode.Error, Done: false, Error: var error } ? error : null;
    }

    private static ErrorCode Write(OpCode type, ReadOnlySpan<byte> request, ReadOnlySpan<byte> results, JuteWriter writer)
    {
        var reader = new JuteReader(results);
        var error = ErrorOf(results);
        if (type != OpCode.Multi)
        {
            if (error is null)
            {
                SkipChanges(ref reader);
                SkipEnd(ref reader);
                WriteResult(type, new JuteReader(request), writer);
            }

            return error ?? ErrorCode.Ok;
        }

        if (error is not null)
        {
            writer.WriteRaw(results);
            return ErrorCode.Ok;
        }

        var parts = new JuteReader(request);
        while (MultiHeader.Read(ref parts) is { Done: false, Type: var part })
        {
            var start = parts.Position;
            WriteRequestFormat.Skip(part, ref parts);
            if (WriteRequestFormat.IsKeeperWrite(part))
            {
                SkipChanges(ref reader);
                new MultiHeader(part, false, ErrorCode.Ok).Write(writer);
                WriteResult(part, new JuteReader(request[start..]), writer);
                continue;
            }

            start = reader.Position;
            SkipResult(ref reader);
            writer.WriteRaw(reader.Since(start));
        }

        SkipEnd(ref reader);
        MultiHeader.End.Write(writer);
        return ErrorCode.Ok;
    }

    private static OpCode SkipResult(ref JuteReader results)
    {
        var header = MultiHeader.Read(ref results);
        if (header.Done)
        {
            throw new JuteFormatException("there are fewer results than operations");
        }

        if (header.Type is OpCode.Create or OpCode.Create2)
        {
            results.ReadBuffer();
        }

        if (header.Type is OpCode.Create2 or OpCode.SetData)
        {
            Stat.Read(ref results);
        }

        return header.Type;
    }

    private static void SkipEnd(ref JuteReader results)
    {
        if (!MultiHeader.Read(ref results).Done)
        {
            throw new JuteFormatException("there are more results than operations");
        }
    }

    private static void WriteResult(OpCode type, JuteReader request, JuteWriter writer)
    {
        if (type == OpCode.CreateIfNotExists)
        {
            writer.WriteBuffer(CreateRequest.Read(ref request, type).Path);
        }
    }
}

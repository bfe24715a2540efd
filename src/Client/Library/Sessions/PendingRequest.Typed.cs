using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Sessions;

/// <summary>A request with a result.</summary>
internal sealed class PendingRequest<T>(OpCode type, ReadOnlyMemory<byte> body, string? path, ReplyDecoder<T> decoder) : PendingRequest(type, body, path)
{
    private readonly TaskCompletionSource<T> _result = new(TaskCreationOptions.RunContinuationsAsynchronously);

    internal Task<T> Result => _result.Task;

    /// <summary>Runs when the answer has arrived, before the caller receives the result, unless the caller has cancelled; registers the watch.</summary>
    internal Action<ErrorCode>? Answered { get; init; }

    internal override bool SetsWatch => Answered is not null;

    /// <summary>An error code that is a valid answer; the result is then <see cref="Otherwise"/>.</summary>
    internal ErrorCode? Accepted { get; init; }

    internal T? Otherwise { get; init; }

    /// <summary>Adds the server and state of the read to the result.</summary>
    internal Func<T, ReadSource, T>? Sourced { get; init; }

    /// <summary>Whether it is a <see cref="CheckedWrite"/>, which fails as a single setData does.</summary>
    internal bool IsCheckedWrite { get; init; }

    /// <summary>The code of the answer, once it has arrived.</summary>
    internal ErrorCode Code { get; private set; }

    internal override bool IsCompleted => _result.Task.IsCompleted;

    internal override void Complete(ErrorCode error, ReadSource source, ReadOnlySpan<byte> answer)
    {
        error = IsCheckedWrite && error == ErrorCode.Ok ? Decode(answer, CheckedWrite.ReadError) : error;
        Code = error = IsConditional && ConditionalCreate.IsIgnored(answer.Length) ? ErrorCode.Unimplemented : error;
        if (error == ErrorCode.Ok)
        {
            SetResult(error, source, Decode(answer, decoder));
        }
        else if (error == Accepted || (IsConditional && error == ErrorCode.NotEmpty)
            || (IsInternal && error is ErrorCode.NoNode or ErrorCode.NodeExists or ErrorCode.BadVersion))
        {
            SetResult(error, source, Otherwise!);
        }
        else
        {
            Fail(error == ErrorCode.BadArguments && Refusal is not null
                ? Refusal
                : GrainKeeperException.Of(error, Name, Path));
        }
    }

    internal override void Fail(Exception error)
    {
        if (_result.TrySetException(error) && IsInternal)
        {
            // The library does not await all of its requests.
            _ = _result.Task.Exception;
        }
    }

    /// <summary>Converts a create to a <see cref="ConditionalCreate"/>.</summary>
    internal PendingRequest<T> Unless(int limit, string rivals) =>
        new(OpCode.Sync, ConditionalCreate.Encode(Body.Span, limit, rivals), Path, decoder)
        {
            IsInternal = true, IsConditional = true,
        };

    internal void Cancel(CancellationToken token) => _result.TrySetCanceled(token);

    private TResult Decode<TResult>(ReadOnlySpan<byte> answer, ReplyDecoder<TResult> decode)
    {
        try
        {
            var reader = new JuteReader(answer);
            return decode(ref reader);
        }
        catch (FormatException e)
        {
            Fail(GrainKeeperException.WithMessage(
                ErrorCode.MarshallingError,
                $"{Name} {Path}: the answer cannot be read: {e.Message}. {OldestRelease.Remedy}",
                Path));
            throw;
        }
    }

    /// <summary>The name of the operation in the client's interface.</summary>
    private string Name => IsConditional || Type is OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl
        ? "create"
        : IsCheckedWrite ? "setData"
        : char.ToLowerInvariant(Type.ToString()[0]) + Type.ToString()[1..].TrimEnd('2');

    private void SetResult(ErrorCode error, ReadSource source, T value)
    {
        if (!IsCompleted)
        {
            Answered?.Invoke(error);
        }

        _result.TrySetResult(Sourced is null ? value : Sourced(value, source));
    }
}

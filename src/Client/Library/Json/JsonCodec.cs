using System.Collections.Concurrent;
using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Json;

/// <summary>Applies a client's option to its typed calls, and warns of losses in its writes. Thread-safe.</summary>
internal sealed class JsonCodec
{
    /// <summary>How many writes of each type are examined, which costs many times more than their encoding.</summary>
    public const int ExaminedWrites = 8;

    private readonly ConcurrentDictionary<nint, StrongBox<int>> _remaining = [];
    private readonly ILogger? _logger;

    /// <summary>Creates the codec of a client.</summary>
    public JsonCodec(JsonSerializerOptions? options, ILogger? logger)
    {
        (Options, _logger) = (options, logger);
        KnownOptions.Add(options);
    }

    /// <summary>The codec of calls that have no client.</summary>
    public static JsonCodec Default { get; } = new(null, null);

    /// <summary>The program's options. If they apply, no value is examined.</summary>
    public JsonSerializerOptions? Options { get; }

    /// <summary>Returns a client's codec. A mock, whose test may count its calls, is asked only if needed.</summary>
    public static JsonCodec Of(IGrainKeeperClient client) =>
        client is GrainKeeperClient || !KnownOptions.All.IsEmpty ? Ask(client) : Default;

    /// <summary>Returns the format of a program's options.</summary>
    [RequiresUnreferencedCode(ClientJson.Reflection), RequiresDynamicCode(ClientJson.Reflection)]
    public static JsonFormat<T> FormatOf<T>(JsonSerializerOptions options)
    {
        options.MakeReadOnly(populateMissingResolver: true);
        return new((JsonTypeInfo<T>)options.GetTypeInfo(typeof(T)));
    }

    /// <summary>Returns the format of a call without a contract.</summary>
    [RequiresUnreferencedCode(ClientJson.Reflection), RequiresDynamicCode(ClientJson.Reflection)]
    public JsonFormat<T> FormatOf<T>() => Options is null ? DefaultJson.Of<T>() : FormatOf<T>(Options);

    /// <summary>Encodes a whole new value. Its readers may need only a part, so a loss only warns.</summary>
    public byte[] Encode<T>(IGrainKeeperClient client, string path, T value, JsonFormat<T> format)
    {
        var json = Encode(path, value, format, out var warning);
        if (warning is not null)
        {
            Ask(client).Warn(warning);
        }

        return json;
    }

    /// <summary>Encodes such a value, and leaves its warning to the caller.</summary>
    public byte[] Encode<T>(string path, T value, JsonFormat<T> format, out string? warning)
    {
        warning = null;
        var type = typeof(T).IsValueType || value is null ? typeof(T) : value.GetType();
        var remaining = Options is null ? _remaining.GetOrAdd(type.TypeHandle.Value, _ => new(ExaminedWrites)) : null;
        if (remaining is not { Value: > 0 })
        {
            return format.Encode(value);
        }

        var json = format.Examine(value, out var loss);
        if (loss is null)
        {
            Interlocked.Decrement(ref remaining.Value);
        }
        else if (Interlocked.Exchange(ref remaining.Value, 0) > 0)
        {
            warning = $"{path} is written, but JSON changes the value: {loss}. {JsonFormat.Remedy}";
        }

        return json;
    }

    /// <summary>Returns operations with the data that this client sends for their typed values.</summary>
    public IReadOnlyList<TreeOperation> Apply(IReadOnlyList<TreeOperation> operations)
    {
        TreeOperation[]? changed = null;
        for (var i = 0; i < operations.Count; i++)
        {
            if (operations[i] is { Json: { } value } operation)
            {
                (changed ??= [.. operations])[i] = operation is TreeOperation.Create create
                    ? create with { Data = value.DataFor(this) }
                    : (TreeOperation.SetData)operation with { Data = value.DataFor(this) };
            }
        }

        return changed ?? operations;
    }

    /// <summary>Logs a warning, if there is one.</summary>
    public void Warn(string? warning)
    {
        if (warning is not null && _logger is not null)
        {
            _logger.LogWarning("{Warning}", warning);
        }
        else if (warning is not null)
        {
            Trace.TraceWarning(warning);
        }
    }

    private static JsonCodec Ask(IGrainKeeperClient client)
    {
        try
        {
            // A decorator compiles without Unwrap, but not without Transactions.
            return client.Unwrap()?.Json ?? (client.Transactions as TransactionClient)?.Json ?? Default;
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // A strict mock throws for every call that its test does not expect.
            return Default;
        }
    }
}

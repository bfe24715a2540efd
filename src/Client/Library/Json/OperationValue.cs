using System.Diagnostics.CodeAnalysis;
using System.Runtime.ExceptionServices;
using System.Text.Json.Serialization.Metadata;

namespace GrainKeeper.Client.Json;

/// <summary>The typed value of a <see cref="TreeOperation"/>, which is created before its client is known.</summary>
internal sealed class OperationValue
{
    private Func<JsonCodec, byte[]>? _encode;
    private ExceptionDispatchInfo? _failure;
    private byte[] _data = [];
    private string? _warning;

    /// <summary>The data for a client without options. Throws if the value cannot be encoded without them.</summary>
    public byte[] Data
    {
        get
        {
            _failure?.Throw();
            return _data;
        }
    }

    /// <summary>Encodes a value with a contract, which applies to all clients.</summary>
    public static OperationValue Of<T>(string path, T value, JsonTypeInfo<T> contract) =>
        new() { _data = JsonCodec.Default.Encode(path, value, new(contract), out var warning), _warning = warning };

    /// <summary>Encodes a value in the default format, and keeps it for a client with options.</summary>
    [RequiresUnreferencedCode(ClientJson.Reflection), RequiresDynamicCode(ClientJson.Reflection)]
    public static OperationValue Of<T>(string path, T value)
    {
        var result = new OperationValue { _encode = codec => codec.FormatOf<T>().Encode(value) };
        try
        {
            result._data = JsonCodec.Default.Encode(path, value, DefaultJson.Of<T>(), out result._warning);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // The client may have a converter for it.
            result._failure = ExceptionDispatchInfo.Capture(e);
        }

        return result;
    }

    /// <summary>Returns the data that a client sends.</summary>
    public byte[] DataFor(JsonCodec codec)
    {
        if (codec.HasOptions)
        {
            return _encode?.Invoke(codec) ?? Data;
        }

        codec.Warn(Interlocked.Exchange(ref _warning, null));
        return Data;
    }
}

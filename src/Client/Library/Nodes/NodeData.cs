using System.Text;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client;

/// <summary>A node's data.</summary>
/// <param name="Data">The bytes; empty when the node has none.</param>
/// <param name="Stat">The node's stat at that moment.</param>
public sealed record NodeData(ReadOnlyMemory<byte> Data, Stat Stat)
{
    private ReadSource _source;

    /// <summary>The server and state from which it was read.</summary>
    public ReadSource Source { get => _source; init => _source = value; }

    /// <summary>Returns the data as UTF-8 text; invalid bytes become U+FFFD.</summary>
    public string GetText() => Encoding.UTF8.GetString(Data.Span);

    /// <summary>Sets the source of a new result, without a copy.</summary>
    internal NodeData From(ReadSource source)
    {
        _source = source;
        return this;
    }
}

using System.Buffers;
using System.IO.Pipelines;
using System.Text;
using System.Text.Json;
using System.Text.Unicode;
using GrainKeeper.Common.Tree;

namespace GrainKeeper.Console.Transfer;

/// <summary>Reads an export line by line, and validates everything that does not require an ensemble.</summary>
internal sealed class ExportReader(BoundedLineReader lines)
{
    /// <summary>The maximum length of a line: a node of 32 MiB in base64, its path and its ACL.</summary>
    internal const int MaxLineLength = 48 * 1024 * 1024;

    private long _nodes;

    /// <summary>Whether the file has sequence numbers, and distinguishes null from empty data.</summary>
    internal bool IsExact { get; private set; }

    /// <summary>Reads the first line.</summary>
    /// <exception cref="FormatException">The file is not an export; the message states the reason.</exception>
    internal async Task<ExportHeader> BeginAsync(CancellationToken token)
    {
        var first = await lines.ReadAsync(token) ?? throw new FormatException("the file is empty: give a file written by 'gk export'");

        // .NET sends an escape sequence to a terminal before any output, which 'kubectl exec -t' passes on.
        using var document = Parse(first[0] == '\e' ? first[Math.Max(0, first.AsSpan().IndexOf((byte)'{'))..] : first);
        if (KindOf(document) != ExportFormat.Header)
        {
            throw new FormatException("the file does not start with the first line of an export: give a file written by 'gk export'");
        }

        if (document.RootElement.TryGetProperty("version", out var version) && version.ValueKind == JsonValueKind.Number && version.TryGetInt32(out var number) && number is < 1 or > ExportFormat.Version)
        {
            throw new FormatException($"the export has format version {number}, but this gk reads versions 1 to {ExportFormat.Version}: use the gk that wrote it, or a later version");
        }

        var header = Read<ExportHeader>(document, "the first line needs the member 'from'");
        IsExact = header.Version >= 3;
        RequireValid(header.From);
        return header;
    }

    /// <summary>Reads the next node.</summary>
    /// <returns>The node; null after the last one.</returns>
    /// <exception cref="FormatException">The line is not valid, or the file is truncated.</exception>
    internal async Task<ExportNode?> NextAsync(CancellationToken token)
    {
        var line = await lines.ReadAsync(token)
            ?? throw new FormatException($"the file ends after {_nodes} nodes without its last line: the export is truncated");
        using var document = Parse(line);
        if (KindOf(document) is { } kind)
        {
            return kind == ExportFormat.End && Read<ExportFooter>(document, "the last line is invalid").Nodes == _nodes
                ? null
                : throw new FormatException($"line {lines.Number}: expected the last line of an export of {_nodes} nodes: nodes are missing, or were added");
        }

        var node = Read<ExportNode>(document, "a node is an object with the member 'path'");
        if (!node.Path.StartsWith('/') || (node.Path.Length > 1 && node.Path.EndsWith('/')))
        {
            throw new FormatException($"line {lines.Number}: path '{node.Path}' does not begin with /, or ends with /");
        }

        RequireValid(node.Path);
        _nodes++;
        return node;
    }

    /// <summary>Checks that no further nodes or exports follow the last line, for a file with a single export.</summary>
    /// <exception cref="FormatException">Further lines follow.</exception>
    internal async Task RequireEndAsync(CancellationToken token)
    {
        while (await lines.ReadAsync(token) is { } line)
        {
            if (line.AsSpan().Contains((byte)'{'))
            {
                throw new FormatException($"line {lines.Number} follows the last line of the export, and is not imported: import each export separately");
            }
        }
    }

    private static string? KindOf(JsonDocument line) =>
        line.RootElement.ValueKind == JsonValueKind.Object && line.RootElement.TryGetProperty("gk", out var kind) && kind.ValueKind == JsonValueKind.String ? kind.GetString() : null;

    /// <summary>Returns what a member must contain; null if no line has such a member.</summary>
    private static string? ContentOf(string member) => member switch
    {
        "gk" or "tree" or "from" or "time" or "zxid" or "path" or "kind" or "perms" or "scheme" or "id" => "a text",
        "version" or "nodes" or "ephemerals" or "unreadable" or "ttlMs" => "a whole number",
        "sequence" or "dataVersion" or "aclVersion" => "a whole number of 32 bits",
        "dataIsNull" or "aclIsStored" => "true or false",
        "data" => "a text in base64",
        "acl" => "a list of objects with the members 'perms', 'scheme' and 'id'",
        _ => null,
    };

    private void RequireValid(string path)
    {
        if (PathValidator.Check(Encoding.UTF8.GetBytes(path)) is { IsValid: false } problem)
        {
            throw new FormatException($"line {lines.Number}: path '{path}': {problem}");
        }
    }

    private JsonDocument Parse(byte[] line)
    {
        try
        {
            if (!Utf8.IsValid(line))
            {
                throw new FormatException($"line {lines.Number} is not UTF-8: convert or decompress the file");
            }

            // Only reading a text reveals an escape such as \ud800, which is half of a character.
            for (var reader = new Utf8JsonReader(line); line.AsSpan().IndexOf("\\u"u8) >= 0 && reader.Read();)
            {
                _ = reader.ValueIsEscaped ? reader.GetString() : null;
            }

            return JsonDocument.Parse(line);
        }
        catch (JsonException e)
        {
            throw new FormatException(
                $"line {lines.Number} is not valid JSON at byte {e.BytePositionInLine + 1}: write one object per line");
        }
        catch (InvalidOperationException)
        {
            throw new FormatException($"line {lines.Number}: a text has an escape that is not a whole character");
        }
    }

    /// <summary>Converts a line. The messages of the serializer name .NET types, so they are replaced.</summary>
    /// <param name="line">The line.</param>
    /// <param name="required">The message if the line as a whole is wrong.</param>
    private T Read<T>(JsonDocument line, string required)
    {
        try
        {
            return line.Deserialize<T>(ExportFormat.Options)
                ?? throw new FormatException($"line {lines.Number}: {required}");
        }
        catch (JsonException e)
        {
            // The path has the form $, $.data, $.acl[0], $.acl[0].id or $['an odd name'].
            var place = (e.Path ?? "$")[1..].TrimStart('.');
            var member = place.Split('.')[^1].Split('[')[0];
            throw new FormatException($"line {lines.Number}: " + (place.Length == 0 ? required
                : ContentOf(member) is { } content ? $"the member '{member}' must be {content}"
                : $"the member '{place}' is unknown: remove it"));
        }
    }
}

/// <summary>Reads the lines of a stream, with a limit on their length.</summary>
internal sealed class BoundedLineReader(Stream input, int maxLength) : IAsyncDisposable
{
    private readonly PipeReader _pipe = PipeReader.Create(input, new StreamPipeReaderOptions(bufferSize: 64 * 1024, leaveOpen: true));

    private long _searched;
    private bool _afterReturn;

    /// <summary>The number of the last line read, starting at 1.</summary>
    internal long Number { get; private set; }

    /// <summary>The total size of the lines read, in bytes.</summary>
    internal long Bytes { get; private set; }

    /// <summary>Reads the next line that is not blank, without its end (LF, CR or CRLF); null at the end.</summary>
    /// <exception cref="FormatException">The line is longer than allowed.</exception>
    internal async Task<byte[]?> ReadAsync(CancellationToken token)
    {
        while (true)
        {
            var read = await _pipe.ReadAsync(token);
            var feed = FindEnd(read.Buffer);
            var length = feed is { } at ? read.Buffer.Slice(0, at).Length : read.Buffer.Length;
            if (length > maxLength)
            {
                throw new FormatException($"line {Number + 1} is longer than {maxLength} bytes: this is not an export of gk");
            }

            if (feed is null && !read.IsCompleted)
            {
                _searched = read.Buffer.Length;
                _pipe.AdvanceTo(read.Buffer.Start, read.Buffer.End);
                continue;
            }

            if (feed is null && read.Buffer.IsEmpty)
            {
                return null;
            }

            var line = read.Buffer.Slice(0, length).ToArray();
            var isReturn = feed is { } found && read.Buffer.Slice(found).FirstSpan[0] == '\r';
            _pipe.AdvanceTo(feed is { } end ? read.Buffer.GetPosition(1, end) : read.Buffer.End);
            _searched = 0;
            Bytes += length + 1;

            // A line feed after a carriage return belongs to the same line end.
            Number += _afterReturn && length == 0 && !isReturn ? 0 : 1;
            _afterReturn = isReturn;
            if (line.AsSpan().ContainsAnyExcept(" \t"u8))
            {
                return line;
            }
        }
    }

    private SequencePosition? FindEnd(ReadOnlySequence<byte> buffer)
    {
        var reader = new SequenceReader<byte>(buffer.Slice(_searched));
        return reader.TryAdvanceToAny("\r\n"u8, advancePastDelimiter: false) ? reader.Position : null;
    }

    public ValueTask DisposeAsync() => _pipe.CompleteAsync();
}

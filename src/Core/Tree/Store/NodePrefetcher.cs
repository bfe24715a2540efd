using System.Buffers.Binary;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// Loads the nodes of upcoming requests and transactions into the processor's cache. A lookup is a chain of five dependent memory reads, and in a
/// tree of thousands of nodes most of them miss the cache. The prefetcher performs the first read for all paths of a batch, then the second read, and
/// so on. So the cache misses of different lookups overlap. Prefetching changes no state.
/// </summary>
internal sealed class NodePrefetcher
{
    /// <summary>The maximum number of paths that are loaded together.</summary>
    public const int BatchSize = 32;

    /// <summary>The minimum number of requests for which nodes are prefetched.</summary>
    public const int MinBatchSize = 4;

    private readonly uint[] _hashes = new uint[BatchSize];
    private int _count;
    private bool _needsData;
    private bool _willChange;

    /// <summary>Adds the path with which the body of a request begins. The body need not be valid.</summary>
    public void AddRequest(ReadOnlySpan<byte> body, bool needsData)
    {
        _needsData |= needsData;
        if (BinaryPrimitives.TryReadInt32BigEndian(body, out var length) && (uint)length <= (uint)(body.Length - sizeof(int)))
        {
            Add(body.Slice(sizeof(int), length));
        }
    }

    /// <summary>
    /// Adds the path of a transaction if it sets data, and the first path of a multi. Creations are no faster with
    /// prefetching, and further operations would be decoded twice.
    /// </summary>
    /// <exception cref="FormatException">The payload is corrupt.</exception>
    public void AddTransaction(ReadOnlySpan<byte> payload)
    {
        // The second byte is the type.
        if (payload is [_, (byte)OpCode.SetData or (byte)OpCode.Multi, ..]
            && new TxnReader(payload).MoveNext(out var operation) && !operation.Type.IsCreate())
        {
            Add(operation.Path);
            _needsData = _willChange = true;
        }
    }

    /// <summary>Adds the paths of the existing nodes that a transaction uses. The payload need not be valid.</summary>
    /// <returns>False if the batch is full.</returns>
    public bool AddOperations(ReadOnlySpan<byte> payload)
    {
        try
        {
            var reader = new TxnReader(payload);
            while (_count < BatchSize && !reader.Header.Type.IsCreate() && reader.MoveNext(out var operation))
            {
                if (!operation.Type.IsCreate())
                {
                    Add(operation.Path);
                }
            }
        }
        catch (FormatException)
        {
            // The error is reported when the transaction is verified or applied.
            return false;
        }

        _needsData = _willChange = true;
        return _count < BatchSize;
    }

    /// <summary>Loads the nodes of the paths that were added since the last call.</summary>
    public void Load(DataTree tree)
    {
        if (_count > 0)
        {
            tree.Store.Prefetch(_hashes.AsSpan(0, _count), _needsData, _willChange);
            (_count, _needsData, _willChange) = (0, false, false);
        }
    }

    /// <summary>Adds a path, which need not exist or be valid. Paths beyond <see cref="BatchSize"/> are ignored.</summary>
    private void Add(ReadOnlySpan<byte> path)
    {
        if (_count < BatchSize)
        {
            _hashes[_count++] = PathHash.Of(path);
        }
    }
}

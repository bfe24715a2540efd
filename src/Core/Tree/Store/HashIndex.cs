using System.Numerics;
using System.Runtime.CompilerServices;
using GrainKeeper.Common;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// A hash table of small integers (the caller's item numbers) that grows by linear hashing. Each insert splits at most two buckets, so growth never
/// delays a request noticeably and needs no second table. The caller compares the keys.
/// </summary>
internal sealed class HashIndex
{
    private const int FirstBuckets = 16;
    private const int MaxBuckets = 1 << 30;

    /// <summary>The number of items by which <see cref="AddRange"/> prefetches ahead.</summary>
    private const int Lookahead = 24;

    private readonly ChunkedArray<int> _buckets = new();
    private readonly ChunkedArray<Link> _links = new();
    private int _bucketCount = FirstBuckets;

    // The number of buckets, rounded up to a power of 2, minus 1.
    private uint _mask = FirstBuckets - 1;
    private int _count;

    public HashIndex() => _buckets.EnsureCapacity(FirstBuckets);

    /// <summary>The size of all arrays in bytes.</summary>
    public long ReservedBytes => _buckets.Bytes + _links.Bytes;

    /// <summary>The first item that may have the hash, or −1.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public int First(uint hash) => Match(_buckets[Bucket(hash)] - 1, hash);

    /// <summary>The next item with the same hash, or −1.</summary>
    public int Next(int item)
    {
        ref var link = ref _links[item];
        return Match(link.Next - 1, link.Hash);
    }

    /// <summary>The hash under which an item was added.</summary>
    public uint HashOf(int item) => _links[item].Hash;

    /// <summary>Prefetches the bucket of a hash.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public void PrefetchBucket(uint hash) => CacheLine.Prefetch(in _buckets[Bucket(hash)]);

    /// <summary>Prefetches the link of the first item in the bucket of a hash, and returns that item; item 0 if the bucket is empty. The table must not be empty.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public int PrefetchFirst(uint hash)
    {
        var item = ItemOrZero(_buckets[Bucket(hash)]);
        CacheLine.Prefetch(in _links[item]);
        return item;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public void Add(int item, uint hash)
    {
        _links.EnsureCapacity(item + 1);
        _count++;
        if (_bucketCount < 2L * _count)
        {
            Reserve(_count);
        }

        ref var head = ref _buckets[Bucket(hash)];
        _links[item] = new Link { Hash = hash, Next = head };
        head = item + 1;
    }

    /// <summary>Adds items with consecutive numbers. This is several times faster than single inserts, because the cache misses of each loop overlap.</summary>
    /// <returns>The items for which <see cref="Next"/> finds an earlier item with the same hash, in ascending order.</returns>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public List<int> AddRange(int first, ReadOnlySpan<uint> hashes)
    {
        _links.EnsureCapacity(first + hashes.Length);
        _count += hashes.Length;
        Reserve(_count);
        for (var i = 0; i < hashes.Length; i++)
        {
            PrefetchBucket(hashes[Math.Min(i + Lookahead, hashes.Length - 1)]);
            ref var head = ref _buckets[Bucket(hashes[i])];
            ref var link = ref _links[first + i];
            (link.Hash, link.Next, head) = (hashes[i], head, first + i + 1);
        }

        var repeated = new List<int>();
        for (var i = 0; i < hashes.Length; i++)
        {
            CacheLine.Prefetch(in _links[ItemOrZero(_links[first + Math.Min(i + Lookahead, hashes.Length - 1)].Next)]);
            if (Match(_links[first + i].Next - 1, hashes[i]) >= 0)
            {
                repeated.Add(first + i);
            }
        }

        return repeated;
    }

    /// <summary>Reserves capacity for more items, so that their inserts cause no growth.</summary>
    public void Reserve(long items)
    {
        var buckets = (int)Math.Min(2 * items, MaxBuckets);
        if (buckets / 2 > _bucketCount)
        {
            Rebuild(buckets);
        }

        while (_bucketCount < buckets)
        {
            Split();
        }
    }

    public void Remove(int item)
    {
        ref var place = ref _buckets[Bucket(_links[item].Hash)];
        while (place != item + 1)
        {
            Invariant.That(place != 0, $"item {item} is not in its bucket");
            place = ref _links[place - 1].Next;
        }

        place = _links[item].Next;
        _count--;
    }

    /// <summary>
    /// The item to which a bucket or link refers; item 0 if it refers to nothing. The result is computed without a branch, which would be
    /// mispredicted for every second bucket.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static int ItemOrZero(int reference) => (reference - 1) & ~((reference - 1) >> 31);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private int Match(int item, uint hash)
    {
        while (item >= 0)
        {
            ref var link = ref _links[item];
            if (link.Hash == hash)
            {
                return item;
            }

            item = link.Next - 1;
        }

        return -1;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private int Bucket(uint hash)
    {
        // If the bucket does not exist yet, the highest bit of its number is cleared. This is done without a branch, which would be mispredicted for
        // up to every second hash.
        var bucket = (int)(hash & _mask);
        return bucket & ((int)(_mask >> 1) | ((bucket - _bucketCount) >> 31));
    }

    /// <summary>Adds many buckets at once, and moves each item only once: it stays in its bucket, or belongs to a new one.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void Rebuild(int buckets)
    {
        var before = _bucketCount;
        _buckets.EnsureCapacity(buckets);
        (_bucketCount, _mask) = (buckets, BitOperations.RoundUpToPowerOf2((uint)buckets) - 1);
        for (var bucket = 0; bucket < before; bucket++)
        {
            var item = _buckets[bucket];
            _buckets[bucket] = 0;
            while (item != 0)
            {
                ref var link = ref _links[item - 1];
                ref var head = ref _buckets[Bucket(link.Hash)];
                (item, link.Next, head) = (link.Next, head, item);
            }
        }
    }

    /// <summary>Adds a bucket, and moves its items there from the one bucket that contained them so far.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void Split()
    {
        var added = _bucketCount++;
        _buckets.EnsureCapacity(_bucketCount);
        if (added > _mask)
        {
            _mask = (_mask << 1) | 1;
        }

        var highBit = (int)(_mask ^ (_mask >> 1));
        var item = _buckets[added & (highBit - 1)];
        int stay = 0, move = 0;
        while (item != 0)
        {
            ref var link = ref _links[item - 1];
            var next = link.Next;
            if ((link.Hash & (uint)highBit) != 0)
            {
                link.Next = move;
                move = item;
            }
            else
            {
                link.Next = stay;
                stay = item;
            }

            item = next;
        }

        _buckets[added & (highBit - 1)] = stay;
        _buckets[added] = move;
    }

    private struct Link
    {
        public uint Hash;

        /// <summary>The next item in the bucket, plus 1; 0 at the end.</summary>
        public int Next;
    }
}

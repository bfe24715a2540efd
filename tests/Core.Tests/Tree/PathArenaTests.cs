using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

/// <summary>Tests the storage of paths.</summary>
public sealed class PathArenaTests
{
    private const int OneChunk = 4 * 1024;

    [Fact]
    public void Paths_are_preserved_in_chunks_of_all_lengths_with_little_unused_memory()
    {
        const int Length = 500;
        const int Count = 150_000;
        var arena = new PathArena();
        var handles = Enumerable.Range(0, Count).Select(i => arena.Add(PathOf(i))).ToList();

        Assert.InRange(arena.Capacity / (double)(Count * Length), 1, 1.02);
        Assert.Equal(-1, Enumerable.Range(0, handles.Count).FirstOrDefault(i => !arena.Get(handles[i], Length).SequenceEqual(PathOf(i)), -1));

        static byte[] PathOf(int number) => [.. BitConverter.GetBytes(number), .. new byte[Length - (2 * sizeof(int))], .. BitConverter.GetBytes(~number)];
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public void Paths_are_stored_separately_when_the_shared_arrays_are_full(int seed)
    {
        var random = new Random(seed);
        var arena = new PathArena(maxChunks: 1);
        var kept = new List<(int Handle, byte[] Path)>();
        for (var step = 0; step < 20_000; step++)
        {
            if (kept.Count > 1_000 || (kept.Count > 0 && random.Next(3) == 0))
            {
                var at = random.Next(kept.Count);
                arena.Free(kept[at].Handle, kept[at].Path.Length);
                kept[at] = kept[^1];
                kept.RemoveAt(kept.Count - 1);
                continue;
            }

            var path = new byte[random.Next(1, PathArena.MaxBlock + 20)];
            random.NextBytes(path);
            kept.Add((arena.Add(path), path));
        }

        Assert.All(kept, k => Assert.Equal(k.Path, arena.Get(k.Handle, k.Path.Length)));
        Assert.True(arena.Capacity > OneChunk, "nothing was kept outside");
        foreach (var (handle, path) in kept)
        {
            arena.Free(handle, path.Length);
        }

        Assert.Equal(OneChunk, arena.Capacity);
    }
}

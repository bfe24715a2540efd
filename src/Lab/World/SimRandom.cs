using System.Numerics;

namespace GrainKeeper.Lab.World;

/// <summary>
/// The simulator's only source of random numbers (SplitMix64). The same seed always gives the same numbers, on every machine and runtime,
/// which <see cref="Random"/> does not guarantee.
/// </summary>
internal sealed class SimRandom(ulong seed)
{
    private ulong _state = seed;

    /// <summary>Returns the next 64 bits.</summary>
    public ulong NextBits()
    {
        _state += 0x9E3779B97F4A7C15UL;
        var z = _state;
        z = (z ^ (z >> 30)) * 0xBF58476D1CE4E5B9UL;
        z = (z ^ (z >> 27)) * 0x94D049BB133111EBUL;
        return z ^ (z >> 31);
    }

    /// <summary>Returns a number from 0 to <paramref name="bound"/> − 1.</summary>
    public int Below(int bound) => (int)Math.BigMul(NextBits(), (ulong)bound, out _);

    /// <summary>Returns a number from <paramref name="low"/> to <paramref name="high"/>, inclusive.</summary>
    public long Between(long low, long high) => low + (long)(Math.BigMul(NextBits(), (ulong)(high - low + 1), out _));

    /// <summary>Returns a number from <paramref name="low"/> to <paramref name="high"/>, inclusive.</summary>
    public int Between(int low, int high) => (int)Between((long)low, high);

    /// <summary>Returns true with the given probability.</summary>
    public bool Chance(double probability) => (NextBits() >> 11) * (1.0 / (1UL << 53)) < probability;

    /// <summary>Returns one of the values.</summary>
    public T Pick<T>(IReadOnlyList<T> values) => values[Below(values.Count)];

    /// <summary>Creates a separate generator, so that calls of one part of the simulation do not change the numbers of another.</summary>
    public SimRandom Fork() => new(BitOperations.RotateLeft(NextBits(), 17) ^ 0xD1B54A32D192ED03UL);

    /// <summary>Returns a random permutation of 0 … <paramref name="count"/> − 1.</summary>
    public int[] Permutation(int count)
    {
        var order = new int[count];
        for (var i = 0; i < count; i++)
        {
            var j = Below(i + 1);
            order[i] = order[j];
            order[j] = i;
        }

        return order;
    }
}

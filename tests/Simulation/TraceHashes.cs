using System.Runtime.InteropServices;
using System.Security.Cryptography;
using GrainKeeper.Simulation.AtomicCommit;
using GrainKeeper.Simulation.Pairs;

namespace GrainKeeper.Simulation;

/// <summary>Hashes the whole trace of each seed. A change that only affects the structure of the code must not change any hash.</summary>
public static class TraceHashes
{
    /// <summary>Prints a line with seed and hash for each seed, in order.</summary>
    public static void Print(RunnerOptions options)
    {
        var first = options.From ?? 1;
        var hashes = new string[options.Seeds];
        Parallel.For(0, hashes.Length, new ParallelOptions { MaxDegreeOfParallelism = options.Threads }, i => hashes[i] = HashOf(first + i, options));
        for (var i = 0; i < hashes.Length; i++)
        {
            Console.WriteLine($"{first + i} {hashes[i]}");
        }
    }

    private static string HashOf(long seed, RunnerOptions options)
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        void Append(string line) => hash.AppendData(MemoryMarshal.AsBytes(line.AsSpan()));
        Exception? failure = null;
        if (options.Commit is { } protocol)
        {
            CommitSimulation.Run(protocol, seed, Append);
        }
        else if (options.Combined is { } required)
        {
            failure = PairSimulation.Run(seed, required, Append).Failure;
        }
        else
        {
            Simulation.Run(seed, Append, options.Bare, options.Damage, options.Witness);
        }

        return Convert.ToHexStringLower(hash.GetHashAndReset().AsSpan(0, 8)) + (failure is null ? "" : " fails");
    }
}

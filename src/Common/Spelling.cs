namespace GrainKeeper.Common;

/// <summary>Finds the word that a user has probably meant.</summary>
internal static class Spelling
{
    /// <summary>Returns the known word that is nearest to a given one; null if none is similar.</summary>
    /// <remarks>Over half of the given letters must be right. Otherwise all short words would be similar.</remarks>
    public static string? FindSimilar(string given, IEnumerable<string> known, Func<string, string> normalize) =>
        known.MinBy(word => Distance(normalize(word), given)) is { } near
        && Distance(normalize(near), given) <= Math.Min(Math.Max(2, near.Length / 4), (given.Length - 1) / 2)
            ? near
            : null;

    // Levenshtein distance, in which a swap of two adjacent letters is one edit.
    private static int Distance(string a, string b)
    {
        if (Math.Abs(a.Length - b.Length) > 20)
        {
            return int.MaxValue;
        }

        var above = Enumerable.Range(0, b.Length + 1).ToArray();
        var twoAbove = above;
        for (var i = 1; i <= a.Length; i++)
        {
            var row = new int[b.Length + 1];
            row[0] = i;
            for (var j = 1; j <= b.Length; j++)
            {
                row[j] = Math.Min(Math.Min(above[j], row[j - 1]) + 1, above[j - 1] + (a[i - 1] == b[j - 1] ? 0 : 1));
                if (i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1])
                {
                    row[j] = Math.Min(row[j], twoAbove[j - 2] + 1);
                }
            }

            (twoAbove, above) = (above, row);
        }

        return above[b.Length];
    }
}

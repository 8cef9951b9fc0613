// The plain loop that `run search` compares KNN with. Arguments: vectors, dimensions (a multiple of 16). Prints the median in ms.
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

static int ascending(const void *a, const void *b) { return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b); }

int main(int count, char **arguments) {
    if (count != 3) return 2;
    size_t vectors = strtoul(arguments[1], NULL, 10), dimensions = strtoul(arguments[2], NULL, 10);
    float *all = malloc((vectors + 1) * dimensions * sizeof(float)), best = 0;
    if (!all) return 1;
    for (size_t index = 0; index < (vectors + 1) * dimensions; index++) all[index] = (float)(index % 1009);
    double milliseconds[9];
    for (int round = 0; round < 9; round++) {
        clock_t start = clock();
        for (size_t vector = 1; vector <= vectors; vector++) {
            float sums[16] = {0}, total = 0;
            for (size_t index = 0; index < dimensions; index += 16)
                for (int lane = 0; lane < 16; lane++) sums[lane] += all[index + lane] * all[vector * dimensions + index + lane];
            for (int lane = 0; lane < 16; lane++) total += sums[lane];
            if (total > best) best = total;
        }
        milliseconds[round] = 1000.0 * (double)(clock() - start) / CLOCKS_PER_SEC;
    }
    qsort(milliseconds, 9, sizeof(double), ascending);
    // Printing the result keeps the compiler from dropping the loop.
    printf("%f %f\n", milliseconds[4], best);
    return 0;
}
